package ordertest

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
)

const (
	files = 150
	keys  = 4
)

// filler is the content of the files. The network corrupts only these bytes, because no digest covers a name.
var filler = bytes.Repeat([]byte("z"), 16)

func seeds(t *testing.T) (all []uint64) {
	if seed, err := strconv.ParseUint(os.Getenv("BUCKET_RELAY_SEED"), 10, 64); err == nil {
		return []uint64{seed}
	}
	n, err := strconv.Atoi(os.Getenv("BUCKET_RELAY_SEEDS"))
	if err != nil {
		n = tier.Sample(t, 1, 3)
	}
	for seed := range uint64(n) {
		all = append(all, seed)
	}
	return all
}

// Files pass through three machines:
//
//	outbox ─▶ inbox "middle" ─ each --out ─▶ outbox ─▶ inbox "last" ─ each
//	       └▶ inbox "audit" (only some files)
//
// The first inboxes must get the files in the producer's order. The first `each` runs its ordering keys
// in parallel, so the last inbox and the last command must get the files of each key in that order.
func TestOrderHoldsAcrossTwoHopsDespiteFaults(t *testing.T) {
	tier.NoRace(t)
	for _, seed := range seeds(t) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			runChain(t, seed)
		})
	}
}

func runChain(t *testing.T, seed uint64) {
	f := &faults{rng: rand.New(rand.NewPCG(seed, 0)), injected: map[string]int{}}
	first, second, third := newMachine(t, f), newMachine(t, f), newMachine(t, f)
	middle := second.addCollector("middle", protocol(seed%2))
	last, audit := third.addCollector("last", protocol((seed+1)%2)), third.addCollector("audit", protocol(seed%2))
	source, processed, commands := first.mkdir("out"), second.mkdir("out"), &lines{}
	isAudited := func(name string) bool { return name[2] == '3' || name[2] == '4' || strings.HasSuffix(name, "key0") }
	first.addUploader(source, func(name string) []*collector {
		if isAudited(name) {
			return []*collector{middle, audit}
		}
		return []*collector{middle}
	}, middle, audit)
	second.addUploader(processed, func(string) []*collector { return []*collector{last} }, last)
	second.addEach(each.Config{Inbox: middle.dir, Out: processed, Command: []string{"cat"}})
	third.addEach(each.Config{Inbox: last.dir, Stdout: commands, Command: []string{"printenv", "RELAY_NAME"}})
	machines := []*machine{third, second, first}
	for _, m := range machines {
		m.restart()
		t.Cleanup(m.stop) // before the servers close
	}

	var sent []string
	contents := rand.New(rand.NewPCG(seed, 1))
	for round := 0; round < 120 && len(commands.all()) < files; round++ {
		for range min(contents.IntN(2)*contents.IntN(40), files-len(sent)) {
			sent = append(sent, produce(t, source, len(sent), contents))
		}
		<-time.After(15 * time.Millisecond) // paces the crashes; no result depends on it
		for _, m := range machines {
			if m.crashed.Load() || f.strikes("crash", 4) { // a restart also ends the backoffs
				m.restart()
			}
		}
	}
	t.Logf("%d of %d files were processed during these faults: %v", len(commands.all()), len(sent), f.end())
	for _, m := range machines {
		m.restart()
	}

	audited := slices.DeleteFunc(slices.Clone(sent), func(name string) bool { return !isAudited(name) })
	nodetest.Eventually(t, "all files", func() (bool, string) {
		got := []int{len(middle.names(t)), len(audit.names(t)), len(last.names(t)), len(commands.all())}
		return got[1] >= len(audited) && got[3] >= len(sent), fmt.Sprintf("middle, audit, last and the command have %v of %d files", got, len(sent))
	})
	wantOrder(t, "inbox middle", middle.names(t), sent)
	wantOrder(t, "inbox audit", audit.names(t), audited)
	wantOrder(t, "inbox last", byKey(last.names(t)), byKey(sent))
	wantOrder(t, "the last command", byKey(commands.all()), byKey(sent))
}

// produce renames file number i into an outbox and returns its name. The sizes cover files that share
// a digest in a compact batch, other files in a batch, and files that need a request of their own.
func produce(t *testing.T, outbox string, i int, rng *rand.Rand) string {
	name, size := fmt.Sprintf("%04d-key%d", i, rng.IntN(keys)), []int{100, 3000}[rng.IntN(2)]
	if rng.IntN(40) == 0 {
		size = 300_000
	}
	// A command that starts now would inherit the open file, and close it after the rename. If the event
	// of the rename is lost, that close determines the file's position.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	hidden := filepath.Join(outbox, ".new")
	if err := errors.Join(os.WriteFile(hidden, bytes.Repeat(filler[:1], size), 0o640), os.Rename(hidden, filepath.Join(outbox, name))); err != nil {
		t.Fatal(err)
	}
	return name
}

// byKey groups names by their ordering keys, and keeps their order within each key.
func byKey(names []string) []string {
	return slices.SortedStableFunc(slices.Values(names), func(a, b string) int { return strings.Compare(a[4:], b[4:]) })
}

func wantOrder(t *testing.T, where string, got, want []string) {
	t.Helper()
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Errorf("%s: got %v, want %v", where, got[i:min(i+5, len(got))], want[i:min(i+5, len(want))])
			return
		}
	}
	if len(got) != len(want) {
		t.Errorf("%s: got %d files, want %d", where, len(got), len(want))
	}
}

// lines collects the output of commands. It is safe for concurrent use.
type lines struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *lines) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Fields(l.text.String())
}
