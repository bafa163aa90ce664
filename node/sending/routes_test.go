package sending

import (
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// emptyNetwork has no cluster, so no file is sent.
type emptyNetwork struct{ staticNetwork }

func (emptyNetwork) Table() (fsm.Table, <-chan struct{}) { return fsm.Table{Index: 1}, nil }

// A reload gives new routes to a former outbox, and to an outbox that it has not closed yet.
func TestOutboxKeepsItsReadinessModeUntilItIsReopened(t *testing.T) {
	t.Parallel()
	o, r := mustStartIn(t, emptyNetwork{})
	next := r.cfg
	next.Ready = string(intake.DoneFile)
	if err := o.Router.reconfigure([]config.Uploader{next}, nil); err != nil {
		t.Fatal(err)
	}
	o.Router.route()
	nodetest.MustWrite(t, filepath.Join(r.cfg.Spool, "a.part"), "unfinished")
	r.outbox.Rescan()
	nodetest.Eventually(t, "the file waits to be renamed", func() (bool, string) {
		why, _ := r.outbox.WaitReason("a.part")
		return why == intake.AwaitsRename, why.Text
	})
}
