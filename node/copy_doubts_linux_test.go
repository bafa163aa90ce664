package node

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
)

// newTreeRig returns a tree that both inboxes have received. Their next queries are minutes away.
func newTreeRig(t *testing.T, names ...string) *accountRig {
	r := newAccountRig(t, "copy", "tree: true")
	for _, in := range r.inboxes {
		r.acceptTree(in)
	}
	for _, name := range names {
		r.write(name, 10)
	}
	r.wantOutcome(httpapi.WaitDelivered, ignoreProgress)
	time.Sleep(4 * time.Minute)
	return r
}

// wantAsked wants a prompt success, for which every inbox has responded. accountRig.wait checks the files.
func (r *accountRig) wantAsked() {
	r.t.Helper()
	state := r.wait(20*time.Second, ignoreProgress)
	if state.Outcome() != httpapi.WaitDelivered || len(state.Directories[0].Unasked)+len(state.Directories[0].LeftOut) > 0 {
		r.t.Fatalf("got %+v; %+v", state, r.outbox())
	}
}

// emptyRecord returns the record that an operator creates after a loss, to send the existing files.
func (r *accountRig) emptyRecord() string {
	var record strings.Builder
	r.must(copydir.SendExisting(&record))
	return record.String()
}

// replaceOutbox gives the sender a new outbox with a record, and calls meanwhile while the sender is stopped.
func (r *accountRig) replaceOutbox(record string, meanwhile func()) {
	outbox := r.sender.cfg.Uploaders[0].Spool
	path := filepath.Join(outbox, copydir.LogPath)
	r.sender.stop()
	r.must(errors.Join(os.RemoveAll(outbox), os.MkdirAll(filepath.Dir(path), 0o750)))
	nodetest.MustWrite(r.t, path, record)
	meanwhile()
	r.sender.start()
}

func (r *resident) replaceInboxDisk() {
	r.stop()
	in := filepath.Join(r.dir, "in")
	r.world.must(errors.Join(os.RemoveAll(in), os.Mkdir(in, 0o750)))
	r.start()
}

func TestWaitIncludesTheRefillOfAnInboxThatHasLostFiles(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(r *accountRig, in *resident){
		"new disk": func(_ *accountRig, in *resident) { in.replaceInboxDisk() },
		"new directory": func(r *accountRig, in *resident) {
			in.stop()
			r.must(errors.Join(os.RemoveAll(filepath.Join(in.dir, "in")), os.Mkdir(filepath.Join(in.dir, "larger"), 0o750)))
			r.must(os.Symlink("larger", filepath.Join(in.dir, "in")))
			in.editSettings("spool: in", "spool: larger")
			in.start()
		},
		"snapshot": func(r *accountRig, in *resident) {
			restore := in.snapshotInbox()
			r.write("later", 1)
			r.wantOutcome(httpapi.WaitDelivered, ignoreProgress)
			restore()
		},
		"snapshot before a comparison": func(r *accountRig, in *resident) {
			restore := in.snapshotInbox()
			r.write("later", 1)
			r.wantOutcome(httpapi.WaitDelivered, ignoreProgress)
			r.replaceOutbox(r.emptyRecord(), func() {})
			r.wantOutcome(httpapi.WaitDelivered, ignoreProgress) // the new outbox has sent nothing
			restore()
		},
	} {
		simnet.Run(t, name, func(t *testing.T) {
			r := newTreeRig(t, "a", "d/b")
			lose(r, r.inboxes[0])
			r.awaitOK(r.inboxes[0])
			r.wantAsked()
		})
	}
}

func TestWaitAsksAgainWhenItsFilesHaveArrived(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newTreeRig(t, "a")
		b, c := r.inboxes[0], r.inboxes[1]
		c.stop()
		r.write("pending", 1)
		var states int
		r.wantOutcome(httpapi.WaitDelivered, func(httpapi.Waited) {
			states++
			if states == 10 {
				b.replaceInboxDisk()
				r.awaitOK(b)
				c.start()
			}
		})
	})
}

func TestWaitNamesAnInboxThatItCannotAsk(t *testing.T) {
	t.Parallel()
	for name, turnOff := range map[string]func(*resident){
		"stopped":     (*resident).stop,
		"unreachable": func(in *resident) { in.world.Isolate(in.name) },
	} {
		simnet.Run(t, name, func(t *testing.T) {
			r := newTreeRig(t, "a")
			turnOff(r.inboxes[1])
			state := r.wait(5*time.Second, ignoreProgress)
			unasked := state.Directories[0].Unasked
			if state.Outcome() != httpapi.WaitDelivered || len(unasked) != 1 || !strings.HasSuffix(unasked[0].Name, " c") {
				t.Errorf("got %+v", state)
			}
		})
	}
}

func TestWaitIncludesTheEntriesThatAnInboxHasBegunToAccept(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newAccountRig(t, "copy", "tree: true")
		r.write(".hidden", 1)
		time.Sleep(4 * time.Minute)
		for _, in := range r.inboxes {
			r.acceptTree(in)
		}
		r.wantAsked()
	})
}

func TestSenderComparesAfterLosingItsOutbox(t *testing.T) {
	t.Parallel()
	for name, hasBackup := range map[string]bool{"restored record": true, "new record": false} {
		simnet.Run(t, name, func(t *testing.T) {
			r := newTreeRig(t, "prices", "other")
			outbox := r.sender.cfg.Uploaders[0].Spool
			path := filepath.Join(outbox, copydir.LogPath)
			var record strings.Builder
			r.must(copydir.SendExisting(&record))
			if hasBackup {
				saved, err := os.ReadFile(path)
				r.must(err)
				record.Reset()
				record.Write(saved)
			}
			r.write("prices", 11)
			r.wantAsked()
			other := filepath.Join(r.inboxes[0].dir, "in", "other")
			before, err := os.Stat(other)
			r.must(err)

			r.sender.stop()
			r.must(errors.Join(os.RemoveAll(outbox), os.MkdirAll(filepath.Dir(path), 0o750)))
			nodetest.MustWrite(t, path, record.String())
			r.write("prices", 10)
			r.sender.start()
			r.awaitOK(r.sender)
			r.wantOutcome(httpapi.WaitDelivered, ignoreProgress)
			if after, err := os.Stat(other); err != nil || !os.SameFile(before, after) {
				t.Errorf("an identical file was sent again (%v)", err)
			}
		})
	}
}

func TestFolderThatReturnsToATreeIsSentAgain(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newTreeRig(t, "other", "contracts/1")
		r.must(errors.Join(os.RemoveAll(r.path("contracts")), os.RemoveAll(filepath.Join(r.inboxes[0].dir, "in", "contracts"))))
		delete(r.files, "contracts/1")
		r.wantAsked()
		r.write("contracts/1", 10)
		r.wantAsked()
	})
}

func TestWaitSucceedsWhenAChangeOfTypeIsReverted(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newTreeRig(t, "config")
		replace := func(name string) {
			r.must(os.RemoveAll(r.path("config")))
			clear(r.files)
			r.write(name, 10)
		}
		replace("config/part")
		r.wantOutcome(httpapi.WaitFailed, ignoreProgress)
		r.must(os.Remove(filepath.Join(r.inboxes[0].dir, "in", "config"))) // the first half of the remedy
		replace("config")
		r.wantAsked()
	})
}
