package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

func (r *accountRig) acceptTree(in *resident) {
	file := filepath.Join(in.dir, "relay.yaml")
	text, err := os.ReadFile(file)
	r.must(err)
	in.stop()
	nodetest.MustWrite(r.t, file, strings.Replace(string(text), "subdirectories: true, on_conflict: replace", "tree: true", 1))
	in.start()
	r.awaitOK(in)
}

func (r *accountRig) wantExecutable(in *resident, name string, want bool) {
	r.t.Helper()
	info, err := os.Stat(filepath.Join(in.dir, "in", name))
	r.must(err)
	if spool.IsExecutable(info.Mode()) != want {
		r.t.Errorf("%s on %s has the mode %v", name, in.name, info.Mode())
	}
}

func TestTreeFollowsWithoutACommandAtTheSender(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newAccountRig(t, "copy", "tree: true")
		b, c := r.inboxes[0], r.inboxes[1]
		r.acceptTree(b)
		r.write("run", 300_000)
		r.must(os.Chmod(r.path("run"), 0o755))
		r.wantOutcome(httpapi.WaitDelivered, ignoreProgress)
		r.wantExecutable(b, "run", true)
		r.wantExecutable(c, "run", false)

		r.write(".git/"+strings.Repeat("%", 255), 1)
		r.path("new/empty/absent")
		time.Sleep(15 * time.Second) // longer than settle
		s := r.outbox()
		if s.Status != httpapi.StatusOK || s.Account.LeftOut != 3 || !strings.Contains(s.LeftOut[0].Remedy, "add --collect files,tree` on c") {
			t.Fatalf("got %+v with %+v", s, *s.Account)
		}
		r.acceptTree(c)
		time.Sleep(5 * time.Minute)
		r.wantExecutable(c, "run", true)
		r.wantExecutable(c, "new/empty", true)
		if a := r.outbox().Account; a.Delivered != 3 || r.countArrived(r.files) != 2 {
			t.Errorf("got %+v", *a)
		}
	})
}

func TestOutboxSendsNoExecutableBit(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newAccountRig(t, "spool", "subdirectories: true")
		r.acceptTree(r.inboxes[0])
		r.must(os.WriteFile(r.path("run"), nil, 0o755))
		r.wantOutcome(httpapi.WaitDelivered, ignoreProgress)
		r.wantExecutable(r.inboxes[0], "run", false)
	})
}

func TestReservedNamesOfATreeAreReportedAsLeftOut(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newAccountRig(t, "copy", "tree: true")
		for _, in := range r.inboxes {
			r.acceptTree(in)
		}
		r.must(os.WriteFile(r.path(".new./marker"), nil, 0o644))
		r.write("file", 1)
		r.wantOutcome(httpapi.WaitDelivered, ignoreProgress)
		if s := r.outbox(); len(s.LeftOut) != 1 || s.LeftOut[0].Kind != "reserved" || s.Account.Delivered != 1 {
			t.Errorf("got %+v with %+v", s.LeftOut, *s.Account)
		}
	})
}
