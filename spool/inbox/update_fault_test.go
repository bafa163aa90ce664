//go:build unix

package inbox

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// sentUpdate is a version of the file "a". Its content names its source and its seq.
type sentUpdate struct {
	from testSource
	seq  uint64
}

func (u sentUpdate) text() string { return fmt.Sprint(u.from.node, u.seq) }

// updateGroups has replacements, a late version, and conflicts between two sources. Each group is published together.
var updateGroups = [][]sentUpdate{{{north, 1}}, {{north, 3}, {north, 2}}, {{south, 1}, {south, 2}}, {{south, 3}}, {{north, 4}}}

// updateScenario sends updateGroups to an inbox on a failing disk.
type updateScenario struct {
	t      *testing.T
	when   string
	dir    string
	fd     *disktest.Disk
	change func(*Config, *disktest.Disk)

	receipts map[sentUpdate]bool
}

func (sc *updateScenario) open() (*Inbox, error) {
	return faultInbox(sc.dir, sc.fd, func(c *Config) { sc.change(c, sc.fd) })
}

// send publishes the versions that have no receipt yet.
func (sc *updateScenario) send(in *Inbox, group []sentUpdate) {
	var sent []sentUpdate
	var stagings []spool.Staging
	for _, u := range group {
		s, err := in.Begin(u.from.arrival(u.seq, u.text()))
		if err != nil {
			sc.receipts[u] = sc.receipts[u] || errors.As(err, new(*spool.DeliveredError))
			continue
		}
		if _, err := s.Write([]byte(u.text())); err != nil {
			_ = s.Drop() // the disk is failing
			continue
		}
		sent = append(sent, u)
		stagings = append(stagings, s)
	}
	for i, result := range in.PublishAll(stagings) {
		sc.receipts[sent[i]] = result.Err == nil
	}
}

// check fails unless the inbox has each version with a receipt, or a later version of its source. It allows no duplicate,
// and no file of the user may be missing.
func (sc *updateScenario) check(step string) {
	sc.t.Helper()
	listing := files(sc.t, sc.dir)
	var contents []string
	for entry := range strings.FieldsSeq(listing) {
		_, text, _ := strings.Cut(entry, "=")
		if slices.Contains(contents, text) {
			sc.t.Fatalf("%s, %s: %s is doubled: %s", sc.when, step, text, listing)
		}
		contents = append(contents, text)
	}
	if !slices.Contains(contents, "mine") {
		sc.t.Fatalf("%s, %s: the file of the user is lost: %s", sc.when, step, listing)
	}
	for u, hasReceipt := range sc.receipts {
		isCurrent := func(text string) bool { return strings.HasPrefix(text, u.from.node) && text >= u.text() }
		if hasReceipt && !slices.ContainsFunc(contents, isCurrent) {
			sc.t.Fatalf("%s, %s: %s is lost: %s", sc.when, step, u.text(), listing)
		}
	}
}

// run sends all groups. The injected fault may fail any step.
func (sc *updateScenario) run() {
	in, err := sc.open()
	if err != nil {
		return
	}
	for _, group := range updateGroups {
		sc.send(in, group)
		if in.Err() == nil { // a recovery in the background would rename files during the listing
			sc.check(fmt.Sprint("after sending ", group))
		}
	}
	sc.fd.CutPower()
	_ = in.Close() // releases the descriptors and the lock
}

// finish recovers, and sends all groups again.
func (sc *updateScenario) finish() {
	in, err := sc.open()
	if err != nil {
		sc.t.Fatalf("%s: reopen: %v", sc.when, err)
	}
	defer mustClose(sc.t, in)
	sc.check("after the recovery")
	for _, group := range updateGroups {
		sc.send(in, group)
		if slices.ContainsFunc(group, func(u sentUpdate) bool { return !sc.receipts[u] }) {
			sc.t.Fatalf("%s: no receipt for %v", sc.when, group)
		}
		sc.check(fmt.Sprint("after repeating ", group))
	}
}

func TestUpdatesDestroyNothingElseThroughFaults(t *testing.T) {
	t.Parallel()
	withoutAttributes := func(c *Config, fd *disktest.Disk) { c.seams.openDir = disktest.NewNTFS(fd.Open).Open }
	for name, change := range map[string]func(*Config, *disktest.Disk){
		"plain":                             func(*Config, *disktest.Disk) {},
		"plain without extended attributes": withoutAttributes,
		"tree":                              func(c *Config, _ *disktest.Disk) { asTree(c) },
		"tree without extended attributes": func(c *Config, fd *disktest.Disk) {
			asTree(c)
			withoutAttributes(c, fd)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			sweepUpdates(t, change)
		})
	}
}

func sweepUpdates(t *testing.T, change func(*Config, *disktest.Disk)) {
	newScenario := func(when string) *updateScenario {
		sc := &updateScenario{t: t, when: when, dir: disktest.MemDir(t), fd: disktest.New(t), change: change, receipts: map[sentUpdate]bool{}}
		mustWrite(t, sc.dir+"/a", "mine")
		return sc
	}
	clean := newScenario("without a fault")
	clean.run()
	for i, c := range sweptFaults {
		for n := range disktest.Steps(t, len(clean.fd.Ops())+1, 5, i) {
			sc := newScenario(fmt.Sprintf("%s at step %d", c.name, n))
			sc.fd.FailAt(n, c.fault, c.more)
			sc.run()
			c.revive(sc.fd, sc.dir, n)
			sc.finish()
		}
	}
}

// The simulated disk keeps the renames of a directory in order, but FAT does not.
func TestFileIsDurablySetAsideBeforeTheUpdateTakesItsName(t *testing.T) {
	t.Parallel()
	dir, fd := disktest.MemDir(t), disktest.New(t)
	mustWrite(t, dir+"/a", "mine")
	north.mustSend(t, mustInbox(t, dir, func(c *Config) { c.OpenDir = fd.Open }), 1, "new")
	ops := fd.Ops()
	ops = ops[slices.IndexFunc(ops, func(op disktest.Op) bool { return op.Kind == "rename" && op.Name == "a" })+1:]
	between := ops[:slices.IndexFunc(ops, func(op disktest.Op) bool { return op.Kind == "rename" })]
	if !slices.ContainsFunc(between, func(op disktest.Op) bool { return op.Kind == "dirsync" && op.Dir == dir }) {
		t.Errorf("the inbox is not synced between the two renames: %v", between)
	}
}

// sweptFault is a fault that a sweep injects at each step.
type sweptFault struct {
	name     string
	fault    error
	more     int  // the following steps that fail too
	isKilled bool // unsynced changes survive
	isRandom bool // some unsynced changes survive
}

var sweptFaults = []sweptFault{
	{name: "power cut", fault: disktest.ErrPowerCut},
	{name: "power cut that keeps some changes", fault: disktest.ErrPowerCut, isRandom: true},
	{name: "kill", fault: disktest.ErrPowerCut, isKilled: true},
	{name: "disk error", fault: syscall.EIO},
	{name: "three disk errors", fault: syscall.EIO, more: 2},
	{name: "full disk", fault: syscall.ENOSPC, isKilled: true},
}

// revive makes the disk usable again after the fault at a step.
func (c sweptFault) revive(fd *disktest.Disk, dir string, step int) {
	switch {
	case c.isKilled:
		fd.Revive()
	case c.isRandom:
		fd.Restore(rand.New(rand.NewPCG(uint64(step), 0)), dir)
	default:
		fd.Restore(nil, dir)
	}
}
