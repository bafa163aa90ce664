package systemtest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// The test repeatedly kills the uploader, the collector or both with SIGKILL at random moments:
// during traffic and during recovery. A consumer reads the inbox throughout and takes some files.
// No file may be lost, published twice or visible while incomplete.
//
// BUCKET_RELAY_SEED repeats a run as far as scheduling allows.
func TestKillAtRandom(t *testing.T) {
	t.Parallel()
	kills := tier.Sample(t, 6, 60)
	files := 100 * kills
	seed := seedOf(t)
	w := newWorld(t)
	in, out := w.inbox("c1", "json"), w.outbox("out", "json")
	k := &killer{
		t: t, rng: rand.New(rand.NewPCG(seed, 1)),
		up: w.node("up", out), down: w.node("down", in),
		reader: readInbox(t, in.dir, takeSome), files: files,
	}
	k.produce(newProducer(t, out.dir, newSamples(seed)))
	k.down.startReady()
	k.up.startReady()
	began := time.Now()
	k.run(kills)
	t.Logf("seed %d: %d kills (%d of them during a start), %d files in %v",
		seed, k.kills, k.early, k.reader.seen(), time.Since(began).Round(100*time.Millisecond))

	k.reader.await(2*waitLimit, files)
	out.awaitEmpty(waitLimit)
	in.checkStage()
	// Restart both nodes once more. Their stored state must not produce duplicates.
	for _, n := range []*node{k.up, k.down} {
		n.awaitReady()
		n.stop()
	}
	k.down.startReady()
	k.up.startReady()
	k.reader.check(files)
	if dead := out.dead(); len(dead) > 0 {
		t.Errorf("unexpected dead letters: %q", dead)
	}
}

// seedOf returns the seed of this run and prints it when the test fails.
func seedOf(t testing.TB) uint64 {
	t.Helper()
	seed := rand.Uint64N(1 << 32)
	if text := os.Getenv("BUCKET_RELAY_SEED"); text != "" {
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatalf("BUCKET_RELAY_SEED: %v", err)
		}
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("repeat with BUCKET_RELAY_SEED=%d", seed)
		}
	})
	return seed
}

// killer kills and restarts two nodes between which files flow.
type killer struct {
	t        testing.TB
	rng      *rand.Rand
	up, down *node
	reader   *reader
	files    int // total number to deliver

	kills int // so far; killing both nodes counts once
	early int // kills right after a start
}

// produce writes files in the background, at most about 2,000 ahead of the reader. One file in
// eight is written in place, so the uploader can see it unfinished.
func (k *killer) produce(p *producer) {
	ended, stop := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		tick := time.NewTicker(5 * time.Millisecond)
		defer tick.Stop()
		finish := func() {}
		defer func() { finish() }()
		for p.samples.made() < k.files {
			if p.samples.made()-k.reader.seen() < 2000 {
				n := min(40, k.files-p.samples.made())
				finish()
				finish = p.begin(n / 8) // finished in the next round
				p.drop(n - n/8)
				continue
			}
			select {
			case <-stop:
				return
			case <-tick.C:
			}
		}
	}()
	k.t.Cleanup(func() { close(stop); <-ended })
}

// run performs the given number of kills, spaced so that the files last until the final kill.
func (k *killer) run(kills int) {
	for k.kills < kills {
		seen := k.reader.seen()
		share := (k.files - seen) / (kills - k.kills)
		k.awaitSeen(min(k.files, seen+k.rng.IntN(2*share+1)))
		victims := k.victims()
		k.killAndRestart(victims)
		if k.rng.IntN(3) == 0 {
			k.early++
			k.pause(time.Duration(k.rng.IntN(60_000)) * time.Microsecond)
			k.killAndRestart(victims)
		}
	}
}

// victims chooses the nodes to kill next, and their order. Killing only the collector is rarer,
// because it sends the uploader into backoff.
func (k *killer) victims() []*node {
	up, down := k.up, k.down
	return [][]*node{{up}, {up}, {up}, {down}, {down}, {up, down}, {down, up}, {down, up}}[k.rng.IntN(8)]
}

// killAndRestart kills the nodes and restarts them in the same order. It does not wait for
// readiness, so the next kill may hit a starting node.
func (k *killer) killAndRestart(victims []*node) {
	k.t.Helper()
	k.kills++
	for _, n := range victims {
		n.kill()
	}
	for _, n := range victims {
		n.restart()
	}
}

// awaitSeen waits until want files have been published.
func (k *killer) awaitSeen(want int) {
	k.t.Helper()
	nodetest.Within(k.t, waitLimit, fmt.Sprintf("%d files after kill %d", want, k.kills), func() (bool, string) {
		for _, n := range []*node{k.up, k.down} {
			if !n.running() {
				k.t.Fatalf("node %s ended by itself: %v\n%s", n.name, n.state, n.tail())
			}
		}
		seen := k.reader.seen()
		return seen >= want, fmt.Sprintf("%d files", seen)
	})
}

// pause sleeps for d, so that a kill hits a random moment of the startup.
func (k *killer) pause(d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-k.t.Context().Done():
	}
}
