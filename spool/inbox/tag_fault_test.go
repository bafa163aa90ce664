//go:build unix

package inbox

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// versionGroups lists the versions of one file in the order of their arrival. Each group is published together.
var versionGroups = [][]int{{2}, {1}, {5, 3}, {4}, {6, 8}, {7}}

// versionScenario sends versionGroups to an inbox that replaces files and keeps their tags in its ledger.
type versionScenario struct {
	t    *testing.T
	when string
	dir  string
	fd   *disktest.Disk

	receipts map[int]bool
	floor    int // the newest version that has a receipt, or that a recovery has left in the inbox
}

func newVersionScenario(t *testing.T, when string) *versionScenario {
	return &versionScenario{t: t, when: when, dir: disktest.MemDir(t), fd: disktest.New(t), receipts: map[int]bool{}}
}

func (sc *versionScenario) open() (*Inbox, error) {
	return faultInbox(sc.dir, sc.fd, func(c *Config) {
		c.OnConflict, c.seams.openDir = ConflictReplace, disktest.NewNTFS(sc.fd.Open).Open
	})
}

// check fails if the inbox has a version below the floor, and returns the version.
func (sc *versionScenario) check(step string) int {
	sc.t.Helper()
	text, _ := os.ReadFile(filepath.Join(sc.dir, "prices")) // a missing or empty file counts as version 0
	current, _ := strconv.Atoi(string(text))
	if current < sc.floor {
		sc.t.Fatalf("%s, %s: the inbox has gone back from version %d to %q", sc.when, step, sc.floor, text)
	}
	return current
}

// send publishes the versions that have no receipt yet.
func (sc *versionScenario) send(in *Inbox, group ...int) {
	var versions []int
	var stagings []spool.Staging
	for _, v := range group {
		if sc.receipts[v] {
			continue
		}
		s, err := in.Begin(versionArrival(uint64(v), "prices", strconv.Itoa(v)))
		if err != nil {
			sc.record(v, err)
			continue
		}
		if _, err := s.Write([]byte(strconv.Itoa(v))); err != nil {
			_ = s.Drop() // the disk is failing
			continue
		}
		versions, stagings = append(versions, v), append(stagings, s)
	}
	for i, p := range in.PublishAll(stagings) {
		sc.record(versions[i], p.Err)
	}
	sc.check(fmt.Sprint("after sending ", group))
}

func (sc *versionScenario) record(v int, err error) {
	if err == nil || errors.As(err, new(*spool.DeliveredError)) {
		sc.receipts[v], sc.floor = true, max(sc.floor, v)
	}
}

// run sends all groups. The injected fault may fail any step.
func (sc *versionScenario) run() {
	in, err := sc.open()
	if err != nil {
		return
	}
	for _, group := range versionGroups {
		sc.send(in, group...)
	}
	sc.fd.CutPower()
	_ = in.Close() // releases the descriptors and the lock
}

// finish recovers, and sends the missing versions. It sends the newest version last, so that it hides no step back.
func (sc *versionScenario) finish() {
	in, err := sc.open()
	if err != nil {
		sc.t.Fatalf("%s: reopen: %v", sc.when, err)
	}
	defer mustClose(sc.t, in)
	sc.floor = sc.check("after the recovery")
	for v := range 9 { // version 0 is older than all others, and has never been sent
		if sc.send(in, v); !sc.receipts[v] {
			sc.t.Fatalf("%s: version %d gets no receipt", sc.when, v)
		}
	}
}

func TestVersionsWithoutExtendedAttributesNeverGoBack(t *testing.T) {
	t.Parallel()
	clean := newVersionScenario(t, "without a fault")
	clean.run()
	steps := len(clean.fd.Ops())
	want(t, "the version without a fault", clean.floor, 8)
	for i, c := range sweptFaults {
		for n := range disktest.Steps(t, steps+1, 5, i) {
			sc := newVersionScenario(t, fmt.Sprintf("%s at step %d", c.name, n))
			sc.fd.FailAt(n, c.fault, c.more)
			sc.run()
			c.revive(sc.fd, sc.dir, n)
			sc.finish()
		}
	}
}
