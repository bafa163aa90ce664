package node

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
)

// driftRig lets the inboxes of a tree drift away from the sender's record.
type driftRig struct {
	*accountRig
	random    *rand.Rand
	outboxDir string               // of the sender
	snapshots map[*resident]func() // each returns its inbox to an earlier state
	backup    string               // an earlier record of the sender
	// isUnnoticed is set after a change at an inbox that a plain wait need not notice. A repair clears it.
	isUnnoticed bool
}

func newDriftRig(t *testing.T, seed uint64) *driftRig {
	r := &driftRig{accountRig: newTreeRig(t, "first"), random: rand.New(rand.NewPCG(seed, 1)), snapshots: map[*resident]func(){}}
	r.outboxDir = r.sender.cfg.Uploaders[0].Spool
	for _, in := range r.inboxes {
		r.snapshots[in] = in.snapshotInbox()
	}
	r.backUpSender()
	return r
}

func (r *driftRig) anyInbox() *resident { return r.inboxes[r.random.IntN(len(r.inboxes))] }

func (r *driftRig) anyFile() string {
	return slices.Sorted(maps.Keys(r.files))[r.random.IntN(len(r.files))]
}

func (r *driftRig) recordPath() string { return filepath.Join(r.outboxDir, copydir.LogPath) }

// writeFiles takes its names and sizes from small sets, so that earlier versions return. Half of the files get an old
// modification time.
func (r *driftRig) writeFiles() {
	for range r.random.IntN(4) {
		name := fmt.Sprint([]string{"", "a/", "a/b/"}[r.random.IntN(3)], "f", r.random.IntN(3))
		r.write(name, 1+r.random.IntN(3))
		if r.random.IntN(2) == 0 {
			old := time.Now().Add(-time.Duration(1+r.random.IntN(1000)) * time.Hour)
			r.must(os.Chtimes(r.path(name), old, old))
		}
	}
}

// editInbox deletes a file, or changes it and keeps its size and its time.
func (r *driftRig) editInbox() {
	in, name := r.anyInbox(), r.anyFile()
	if _, err := os.Stat(in.inboxPath(name)); err != nil {
		return // it has not arrived yet
	}
	r.isUnnoticed = true
	if r.random.IntN(2) == 0 {
		in.overwrite(name)
		return
	}
	r.must(os.Remove(in.inboxPath(name)))
}

func (r *driftRig) replaceInbox() { r.anyInbox().replaceInboxDisk() }

func (r *driftRig) snapshotInbox() {
	if r.isUnnoticed {
		return // a return to this snapshot could undo a repair without losing a delivery
	}
	in := r.anyInbox()
	r.snapshots[in] = in.snapshotInbox()
}

func (r *driftRig) rollBackInbox() { r.snapshots[r.anyInbox()]() }

func (r *driftRig) backUpSender() {
	r.sender.stop()
	saved, err := os.ReadFile(r.recordPath())
	r.must(err)
	r.backup = string(saved)
	r.sender.start()
}

func (r *driftRig) restoreSender() { r.replaceOutbox(r.backup, r.writeFiles) }

func (r *driftRig) loseRecord() { r.replaceOutbox(r.emptyRecord(), r.writeFiles) }

// damageAndRestoreOriginal lets something read a damaged original again. No inbox may get the damage.
func (r *driftRig) damageAndRestoreOriginal() {
	if !r.isOnDisk() {
		return
	}
	r.checkRepair()
	name := r.anyFile()
	r.damageOriginal(name)
	switch r.random.IntN(3) {
	case 0:
		r.replaceInbox()
	case 1:
		r.backUpSender()
		r.replaceOutbox(r.backup, func() {})
	}
	if d := r.sender.verify(askRepair); d.Outcome != httpapi.WaitFailed || d.Account.Failed != 1 {
		r.t.Fatalf("%s is damaged, but --repair says %+v with %+v", name, d, d.Verification)
	}
	time.Sleep(time.Minute)
	for _, in := range r.inboxes {
		if got, err := os.ReadFile(in.inboxPath(name)); err == nil && string(got) != r.files[name] {
			r.t.Fatalf("%s has %s as %q", in.name, name, got)
		}
	}
	r.write(name, len(r.files[name]))
}

func (r *driftRig) areTreesEqual() bool { return r.countArrived(r.files) == len(r.files) }

// checkVerify wants a success if and only if the trees are equal.
func (r *driftRig) checkVerify() {
	d := r.sender.verify(askVerify)
	if isVerified := d.Outcome == httpapi.WaitDelivered; isVerified != r.areTreesEqual() {
		r.t.Fatalf("%d of %d files have arrived, but --verify says %+v with %+v", r.countArrived(r.files), len(r.files), d, d.Verification)
	}
}

func (r *driftRig) checkRepair() {
	d := r.sender.verify(askRepair)
	if d.Outcome != httpapi.WaitDelivered || !r.areTreesEqual() {
		r.t.Fatalf("%d of %d files have arrived, and --repair says %+v with %+v", r.countArrived(r.files), len(r.files), d, d.Verification)
	}
	r.isUnnoticed = false
}

func (r *driftRig) checkPlainWait() {
	if !r.isUnnoticed {
		r.wantOutcome(httpapi.WaitDelivered, ignoreProgress)
	}
}

func TestWaitVerifyAndRepairAgreeWithInboxesThatDrift(t *testing.T) {
	tier.Quick(t, "Copied files")
	t.Parallel()
	for seed := range tier.Sample[uint64](t, 2, 24) {
		simnet.Run(t, fmt.Sprint(seed), func(t *testing.T) {
			r := newDriftRig(t, seed)
			events := []func(){
				r.editInbox, r.editInbox, r.replaceInbox, r.snapshotInbox, r.rollBackInbox,
				r.backUpSender, r.restoreSender, r.loseRecord, r.damageAndRestoreOriginal,
			}
			checks := []func(){r.checkPlainWait, r.checkPlainWait, r.checkVerify, r.checkRepair}
			for step := range 12 {
				event, check := r.random.IntN(len(events)), r.random.IntN(len(checks))
				t.Logf("step %d: event %d, check %d", step, event, check)
				r.writeFiles()
				time.Sleep(time.Duration(r.random.IntN(6000)) * time.Millisecond)
				events[event]()
				r.awaitOK(append(r.inboxes, r.sender)...)
				checks[check]()
			}
			r.checkRepair()
			r.checkVerify()
		})
	}
}
