package inbox

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// recallScenario is a worker without a consumer, whose sender recalls some files. Each file contains its name.
type recallScenario struct {
	*testing.T
	fd    *disktest.Disk
	dir   string
	in    *Inbox
	keys  []string
	names []string

	isRecalled map[string]bool // by idempotency key, for the files of each recall so far
}

func newRecallScenario(t *testing.T) *recallScenario {
	sc := &recallScenario{
		T:          t,
		fd:         disktest.New(t),
		dir:        mustTagDir(t),
		names:      []string{"first", "sub/first", "second", "sub/kept"},
		isRecalled: map[string]bool{},
	}
	sc.in = mustFaultInbox(t, sc.dir, sc.fd, asWorker)
	for i, name := range sc.names {
		sc.keys = append(sc.keys, testID(uint64(i+1)))
		mustPut(t, sc.in, sc.keys[i], name, name)
	}
	sc.fd.Reset()
	return sc
}

func (sc *recallScenario) run() {
	sc.recall(sc.keys[:2])
	sc.recall(sc.keys[2:3])
}

func (sc *recallScenario) recall(keys []string) {
	if sc.in.Err() != nil { // the earlier responses must still hold after the recovery
		return
	}
	states, err := sc.in.Recall(keys, ofUnread)
	for i, key := range keys {
		sc.isRecalled[key] = err == nil && states[i].State.IsRecalled()
	}
	states, _ = sc.in.States(sc.keys)
	for i, s := range states {
		want(sc, sc.names[i]+" is final", s.State.Final(), false)
	}
}

// check requires that each recalled file is forgotten, and that any other is in the inbox or may be delivered again.
func (sc *recallScenario) check() {
	for i, key := range sc.keys {
		name := sc.names[i]
		isKnown, _ := sc.in.Knows(key)
		isRecalled, wasNamed := sc.isRecalled[key]
		want(sc, name+" is known after its recall", isRecalled && isKnown, false)
		if wasNamed && !isKnown {
			want(sc, "second delivery", mustPut(sc, sc.in, key, name, name).PublishedAs, name)
		}
		wantStates(sc.T, sc.in, name, "pending", key)
		content, _ := os.ReadFile(filepath.Join(sc.dir, name))
		want(sc, "content", string(content), name)
	}
	want(sc, "stage", relayEntries(sc, sc.dir, stageDir), "[]")
}

// sweepRecalls runs the scenario with a fault at each step. resume returns a working inbox.
func sweepRecalls(t *testing.T, fault error, resume func(sc *recallScenario, step int) *Inbox) {
	t.Parallel()
	clean := newRecallScenario(t)
	clean.run()
	for n := range disktest.Steps(t, len(clean.fd.Ops())+1, 1, 0) {
		t.Run(strconv.Itoa(n), func(t *testing.T) {
			sc := newRecallScenario(t)
			sc.fd.FailAt(n, fault)
			sc.run()
			sc.fd.FailWhen(func(disktest.Op) error { return nil })
			sc.in = resume(sc, n)
			sc.check()
		})
	}
}

func TestRecallSurvivesADiskError(t *testing.T) {
	for _, fault := range []error{syscall.EIO, syscall.ENOSPC} {
		t.Run(fault.Error(), func(t *testing.T) {
			sweepRecalls(t, fault, func(sc *recallScenario, _ int) *Inbox {
				waitAvailable(sc, sc.in)
				return sc.in
			})
		})
	}
}

func TestRecallSurvivesACrash(t *testing.T) {
	for crash, revive := range map[string]func(sc *recallScenario, step int){
		"kill":              func(sc *recallScenario, _ int) { sc.fd.Revive() },
		"power cut":         func(sc *recallScenario, _ int) { sc.fd.Restore(nil, sc.dir) },
		"partial power cut": func(sc *recallScenario, step int) { sc.fd.Restore(rand.New(rand.NewPCG(1, uint64(step))), sc.dir) },
	} {
		for name, option := range map[string]func(*Config){"worker": asWorker, "option removed": acknowledgeProcessed} {
			t.Run(crash+", "+name, func(t *testing.T) {
				sweepRecalls(t, disktest.ErrPowerCut, func(sc *recallScenario, step int) *Inbox {
					sc.fd.CutPower()
					_ = sc.in.Close()
					revive(sc, step)
					return mustFaultInbox(sc, sc.dir, sc.fd, option)
				})
			})
		}
	}
}
