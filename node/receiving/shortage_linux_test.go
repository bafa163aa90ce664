package receiving

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

func TestLastingShortageMakesAnInboxStuck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r role
		r.cfg.Spool = t.TempDir()
		box, err := inbox.Open(t.Context(), inbox.Config{Dir: r.cfg.Spool})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = box.Close() }()
		r.inbox.Store(box)

		for minute := range 6 {
			if issues := r.issues(); len(issues) > 0 {
				t.Fatalf("minute %d: got %+v, want no issue", minute, issues)
			}
			await.Sleep(t.Context(), time.Minute)
			if _, err := box.Begin(spool.Arrival{Name: "huge", Size: 1 << 60}); !errors.Is(err, spool.ErrFull) {
				t.Fatalf("got %v, want %v", err, spool.ErrFull)
			}
		}
		got := health.Worst(r.issues())
		if got.Status != spool.StatusStuck || !strings.Contains(got.Reason, "no space") || !strings.Contains(got.Remedy, r.cfg.Spool) {
			t.Errorf("got %+v, want a stuck inbox without space", got)
		}
		if blockers := r.blockers(); len(blockers) > 0 {
			t.Errorf("the inbox accepts smaller files, but reports %+v", blockers)
		}
	})
}
