package fleet

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestSiteWithAShortenedLifetimeIsNotLockedOutWhileAnEarlierTokenLasts(t *testing.T) {
	now := time.Now()
	e := entry{SiteRecord: httpapi.SiteRecord{Token: "t", TokenName: "shop", TokenExpires: now.Add(-time.Second), Silent: true}}
	for left, want := range map[time.Duration]string{time.Hour: httpapi.StatusWaiting, time.Second: httpapi.StatusStuck} {
		around := Surroundings{
			Table:  fsm.Table{Grants: []fsm.Grant{{Token: "t", Site: "shop", LifetimeMS: time.Minute.Milliseconds()}}},
			Tokens: []fsm.Token{{ID: "t", ExpiresMS: now.Add(left).UnixMilli()}},
		}
		s := e.site("shop", now)
		if s.SetCondition(e.condition(s, spool.Condition{}, around, now)); s.Status != want {
			t.Errorf("with a record that lasts %v, the site is %s (%s), want %s", left, s.Status, s.Reason, want)
		}
	}
}
