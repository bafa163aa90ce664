package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func (r *resident) awaitSpool(what string, holds func(httpapi.Spool) bool) {
	r.world.t.Helper()
	nodetest.Eventually(r.world.t, what, func() (bool, string) {
		s := r.Spools().Spools[0]
		return holds(s), fmt.Sprintf("%+v", s)
	})
}

func TestClosedDirectoryOfAnInboxConcernsOnlyItsFiles(t *testing.T) {
	if os.Geteuid() == 0 {
		t.Skip("root ignores permissions")
	}
	t.Parallel()
	for key, settings := range map[string]string{"spool": "subdirectories: true", "copy": "subdirectories: true, copy_buffer: 1MiB"} {
		t.Run(key, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				r := newAccountRig(t, key, settings)
				in := r.inboxes[0]
				gallery := filepath.Join(in.dir, "in", "gallery")
				r.must(os.Mkdir(gallery, 0o555))
				r.write("gallery/large", 400_000) // it has a request of its own
				for i := range 24 {
					r.write(fmt.Sprint("gallery/2026/", i), 10)
				}
				r.wantOutcome(httpapi.WaitFailed, ignoreProgress)
				r.write("invoices/1", 1)
				in.awaitCopy("invoices/1", "x")

				r.sender.awaitSpool("the sender names the cause", func(s httpapi.Spool) bool {
					return s.Status == httpapi.StatusStuck && strings.Contains(s.Reason, `"gallery" (permission denied)`) &&
						strings.Contains(s.Remedy, "dead retry --all --code unwritable")
				})
				in.awaitSpool("the inbox names the cause", func(s httpapi.Spool) bool {
					return s.Status == httpapi.StatusStuck && strings.Contains(s.Reason, gallery+" (permission denied)")
				})

				r.must(os.Chmod(gallery, 0o755))
				in.awaitSpool("the inbox notices the repair", func(s httpapi.Spool) bool { return s.Status == httpapi.StatusOK })
				r.wantOutcome(httpapi.WaitFailed, ignoreProgress)
				_, err := r.sender.adminClient().RetryDeadAll(t.Context(), httpapi.DeadFilter{Code: httpapi.CodeUnwritable})
				r.must(err)
				if state := r.wait(5*time.Minute, ignoreProgress); state.Outcome() != httpapi.WaitDelivered {
					t.Errorf("after the retry, got %+v; %+v", state, r.outbox())
				}
			})
		})
	}
}
