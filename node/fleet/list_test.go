package fleet

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// The surroundings are empty, as on a member outside raft.
func TestTokenOfASiteLastsWhileItsFallbackDoes(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		renewed, fallback, want time.Duration
		silent                  bool
		status                  string
	}{
		"in contact":       {time.Minute, time.Hour, time.Minute, false, httpapi.StatusOK},
		"silent":           {time.Minute, time.Hour, time.Hour, true, httpapi.StatusWaiting},
		"not silent yet":   {-time.Second, time.Hour, time.Hour, false, httpapi.StatusOK},
		"renewal expired":  {-time.Second, time.Hour, time.Hour, true, httpapi.StatusWaiting},
		"both expired":     {-time.Hour, -time.Second, -time.Second, true, httpapi.StatusStuck},
		"fallback expired": {time.Hour, -time.Second, time.Hour, true, httpapi.StatusWaiting},
	} {
		report := httpapi.SiteReport{FallbackExpires: now.Add(c.fallback), SiteState: httpapi.SiteState{Status: httpapi.StatusOK}}
		e := entry{SiteRecord: httpapi.SiteRecord{
			Token: "t", TokenName: "shop", TokenExpires: now.Add(c.renewed), Silent: c.silent, Report: &httpapi.StoredReport{SiteReport: report.Bounded()},
		}}
		s := e.site("shop", now)
		if s.SetCondition(e.condition(s, spool.Condition{}, Surroundings{}, now)); s.Status != c.status || !s.TokenExpires.Equal(now.Add(c.want)) {
			t.Errorf("%s: the site is %s (%s), and its token lasts %v; want %s and %v", name, s.Status, s.Reason, s.TokenExpires.Sub(now), c.status, c.want)
		}
	}
}
