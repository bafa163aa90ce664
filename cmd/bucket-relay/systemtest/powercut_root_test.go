//go:build root && linux

package systemtest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// powerCutRun is a relay on disks whose power can be cut.
type powerCutRun struct {
	*world
	out      *outbox
	in       *inbox
	up, down *node
	producer *durableProducer
	consumed func() map[string]int // what a consumer took, by sample; nil for none

	// These fields are only for cuts at a crash point.
	owner    *node     // reaches the crash point
	crashEnv string    // arms the crash point in the owner's environment; empty after the crash
	proxy    *cutProxy // between the nodes, in some cases
	marked   bool      // the producer makes done-files
}

// newPowerCutRun configures one outbox and one inbox below the named directories. The caller mounts
// disks there before it calls begin.
func newPowerCutRun(t *testing.T, outDisk, inDisk string, options ...string) *powerCutRun {
	t.Helper()
	w := newWorld(t)
	r := &powerCutRun{world: w, out: w.outbox("out", "c", options...), in: w.inbox("in", "c")}
	r.out.dir, r.in.dir = filepath.Join(w.dir, outDisk, "out"), filepath.Join(w.dir, inDisk, "in")
	r.up, r.down = w.node("up", r.out), w.node("down", r.in)
	return r
}

// disk mounts a disk in the world.
func (r *powerCutRun) disk(name string) *disk { return newDisk(r.t, filepath.Join(r.dir, name), 256) }

// begin makes the directories, durably, and the producer, and starts both nodes.
func (r *powerCutRun) begin() {
	r.t.Helper()
	tmp := filepath.Join(filepath.Dir(r.out.dir), "producer")
	for _, dir := range []string{r.out.dir, r.in.dir, tmp} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			r.t.Fatal(err)
		}
		if err := syncPath(filepath.Dir(dir)); err != nil {
			r.t.Fatal(err)
		}
	}
	r.producer = &durableProducer{outbox: r.out.dir, tmp: tmp, samples: newSamples(71), writesDone: r.marked}
	for _, n := range []*node{r.down, r.up} {
		if n == r.owner {
			n.startReady(r.crashEnv)
		} else {
			n.startReady()
		}
	}
}

func syncPath(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// durableProducer is a producer that must not lose files. A file counts as produced once its
// content and its directory entry in the outbox are synced.
type durableProducer struct {
	outbox, tmp string
	samples     *samples
	writesDone  bool // make <name>.done too

	mu       sync.Mutex
	produced []string // names
}

// drop produces n files of the given size, or of random sizes if size is negative.
func (p *durableProducer) drop(n, size int) error {
	var names []string
	for range n {
		name, body := p.samples.next()
		if size >= 0 {
			name, body = p.samples.nextOf(size)
		}
		tmp := filepath.Join(p.tmp, name)
		if err := os.WriteFile(tmp, body, 0o600); err != nil {
			return err
		}
		if err := syncPath(tmp); err != nil {
			return err
		}
		if err := os.Rename(tmp, filepath.Join(p.outbox, name)); err != nil {
			return err
		}
		if p.writesDone {
			if err := os.WriteFile(filepath.Join(p.outbox, name+".done"), nil, 0o600); err != nil {
				return err
			}
		}
		names = append(names, name)
	}
	if err := syncPath(p.outbox); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.produced = append(p.produced, names...)
	return nil
}

// names lists the durably produced files.
func (p *durableProducer) names() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return append([]string(nil), p.produced...)
}

// claimPrefix matches the ID in front of the name of a claim or dead letter.
var claimPrefix = regexp.MustCompile(`^[0-9a-f]{16}\.[0-9a-f]+\.`)

// held returns the names of all files in the outbox: waiting, claimed or dead.
func (r *powerCutRun) held() map[string]bool {
	held := map[string]bool{}
	for _, path := range append(append(r.out.waiting(), r.out.claimed()...), r.out.dead()...) {
		held[claimPrefix.ReplaceAllString(filepath.Base(path), "")] = true
	}
	return held
}

// published counts the samples that are in the inbox or were consumed. It fails the test if one is damaged.
func (r *powerCutRun) published() map[string]int {
	r.t.Helper()
	count := map[string]int{}
	for _, name := range inboxNames(r.t, r.in) {
		body, err := os.ReadFile(filepath.Join(r.in.dir, name))
		if err != nil {
			r.t.Fatal(err)
		}
		id, err := identifySample(name, body)
		if err != nil {
			r.t.Errorf("the inbox has %q: %v", name, err)
		}
		count[id]++
	}
	if r.consumed != nil {
		for id, n := range r.consumed() {
			count[id] += n
		}
	}
	return count
}

// checkAcknowledged fails the test if a file has left the outbox without being published, which
// means that it was acknowledged too early.
func (r *powerCutRun) checkAcknowledged(when string) {
	r.t.Helper()
	held, published := r.held(), r.published()
	for _, name := range r.producer.names() {
		if !held[name] && published[idOf(name)] == 0 {
			r.t.Errorf("%s: %s was acknowledged and is lost", when, name)
		}
	}
}

// idOf is the number of a sample.
func idOf(name string) string {
	n, err := strconv.Atoi(name[:6])
	if err != nil {
		return name
	}
	return strconv.Itoa(n)
}

// awaitAll waits until every produced file is published and the outbox is empty. Checking only the
// outbox is not enough, because a scan can miss a file that moves.
func (r *powerCutRun) awaitAll() {
	r.t.Helper()
	nodetest.Within(r.t, 2*waitLimit, "all files published", func() (bool, string) {
		if held := r.held(); len(held) > 0 {
			return false, fmt.Sprintf("%d of %d are held", len(held), r.producer.samples.made())
		}
		published := r.published()
		lost := slices.DeleteFunc(r.producer.names(), func(name string) bool { return published[idOf(name)] > 0 })
		return len(lost) == 0, fmt.Sprintf("lost: %q", lost)
	})
}

// checkOnce fails the test if a file was published twice. A file that was not yet durable at the
// power cut may be present or missing.
func (r *powerCutRun) checkOnce() {
	r.t.Helper()
	for id, n := range r.published() {
		if n != 1 {
			r.t.Errorf("file %s was published %d times", id, n)
		}
	}
	r.in.checkStage()
	if dead := r.out.dead(); len(dead) > 0 {
		r.t.Errorf("dead/ is not empty: %q", dead)
	}
}

// The test cuts the power of one side at random moments while files flow, and restarts that side.
// There is no consumer, so each file must finally be in the inbox exactly once.
func TestPowerCutAtRandom(t *testing.T) {
	tier.Gate(t)
	needRoot(t)
	t.Parallel()
	seed := seedOf(t)
	for _, test := range []struct {
		name            string
		outDisk, inDisk string
		cuts            int
		hit             func(*powerCutRun) []*node // processes on the disk that is cut
	}{
		{"outbox side", "disk", "safe", 16, func(r *powerCutRun) []*node { return []*node{r.up} }},
		{"inbox side", "safe", "disk", 16, func(r *powerCutRun) []*node { return []*node{r.down} }},
		{"both on one disk", "disk", "disk", 10, func(r *powerCutRun) []*node { return []*node{r.up, r.down} }},
	} {
		t.Run(test.name, func(t *testing.T) {
			busySlots.parallel(t)
			r := newPowerCutRun(t, test.outDisk, test.inDisk)
			d := r.disk("disk")
			r.begin()
			random := rand.New(rand.NewPCG(seed, 1))
			for i := range test.cuts {
				r.cutOnce(d, test.hit(r), time.Duration(random.IntN(200))*time.Millisecond)
				if t.Failed() {
					t.Fatalf("after cut %d with seed %d", i, seed)
				}
			}
			r.awaitAll()
			r.checkOnce()
			t.Logf("%d files over %d cuts", r.producer.samples.made(), test.cuts)
		})
	}
}

// cutOnce produces files, cuts the power after a delay, and restarts the nodes that used the disk.
func (r *powerCutRun) cutOnce(d *disk, hit []*node, after time.Duration) {
	r.t.Helper()
	stop := make(chan struct{})
	var flow sync.WaitGroup
	flow.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
			}
			size := -1
			if i%8 == 3 {
				size = 300_000
			}
			if r.producer.drop(5, size) != nil {
				return // the power is off
			}
		}
	})
	<-time.After(after)
	d.cut()
	for _, n := range hit {
		n.kill()
	}
	close(stop)
	flow.Wait()
	d.repower()
	r.checkAcknowledged("after the cut")
	for _, n := range hit {
		n.restart()
	}
	for _, n := range hit {
		n.awaitReady()
	}
	// Wait until files flow again, so that the next cut hits traffic.
	before := len(inboxNames(r.t, r.in))
	nodetest.Within(r.t, waitLimit, "files to flow again", func() (bool, string) {
		n, held := len(inboxNames(r.t, r.in)), len(r.held())
		return n > before || held == 0, fmt.Sprintf("%d in the inbox, %d held", n, held)
	})
}
