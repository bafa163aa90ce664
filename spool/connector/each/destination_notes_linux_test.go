package each_test

import (
	"context"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// scriptedDestination responds to each upload with the result of deliver.
type scriptedDestination struct {
	remote.Destination
	deliver func() error
}

func (scriptedDestination) Check(context.Context) error { return nil }

func (d scriptedDestination) Deliver(_ context.Context, f *remote.File) (string, error) {
	return f.Name, d.deliver()
}

func TestUploadIsProcessedOnlyAfterTheDestinationHasIt(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"a", "shop/a", "0123456789abcdef0123456789abcdef"} {
		t.Run(path, func(t *testing.T) {
			var calls atomic.Int32
			var stored atomic.Bool
			d, sim := &delivery{t: t}, disktest.New(t)
			d.cfg = each.Config{Inbox: filepath.Join(disktest.MemDir(t), "in"), Parallel: 2, Tries: 3, Subdirectories: true}
			each.Hurry(&d.cfg, sim.Open)
			f := each.PutTracked(t, d.cfg.Inbox, path, "content", "")
			check := func(disktest.Op) error {
				if each.Query(d.cfg.Inbox, f) == "processed" && !stored.Load() {
					t.Error("processed before the upload")
				}
				return nil
			}
			sim.FailWhen(check)
			d.cfg.To = scriptedDestination{deliver: func() error {
				_ = check(disktest.Op{})
				switch calls.Add(1) {
				case 1:
					return &remote.Failure{Cause: remote.Damaged}
				case 2:
					return &remote.Failure{Cause: remote.Rejected, Reason: "the server's own words"}
				}
				stored.Store(true)
				return nil
			}}
			await := func(want string) {
				nodetest.Eventually(t, want, func() (bool, string) { got := each.Query(d.cfg.Inbox, f); return got == want, got })
			}
			d.start()
			d.awaitDead(remote.Rejected)
			await("failed: rejected by the destination")
			must(t, each.DeadLetters{Inbox: d.cfg.Inbox}.Retry(t.Context(), func(each.Dead) bool { return true }))
			await("processed")
		})
	}
}
