package delivery

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// TestEveryFileIsProcessedDespiteLostInboxes applies random faults. Every file must be processed in the end, and
// every inbox of an ordered outbox must get an unbroken sequence.
func TestEveryFileIsProcessedDespiteLostInboxes(t *testing.T) {
	for seed := range tier.Sample[uint64](t, 6, 24) { // six seeds cover each mode with and without order
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			mode := []fsm.Mode{fsm.ModeAll, fsm.ModeOne, fsm.ModeKey}[seed%3]
			inBubble(t, mode, []string{"a", "b"}, func(t *testing.T, b *retainFixture) {
				b.ordered = seed%2 == 1 && mode != fsm.ModeKey
				b.limits = outbox.Limits{Names: 4, Items: 2, Chunk: 3, Read: 1000}
				m := &retainModel{b: b, mode: mode, rand: rand.New(rand.NewPCG(seed, 0)), processed: map[string]bool{}}
				m.start()
				for range 60 {
					m.step()
					b.advance([]time.Duration{0, time.Millisecond, time.Second, 40 * time.Second}[m.rand.IntN(4)])
				}
				m.finish()
			})
		})
	}
}

type retainModel struct {
	b         *retainFixture
	mode      fsm.Mode
	rand      *rand.Rand
	files     []string
	processed map[string]bool // by collector and name
}

func (m *retainModel) start() {
	m.b.start()
	m.b.setLimit(10)
}

func (m *retainModel) step() {
	b, id := m.b, []string{"a", "b"}[m.rand.IntN(2)]
	switch m.rand.IntN(12) {
	case 0:
		m.checkInbox(id)
		b.replace(id)
	case 1:
		b.change(id, func(in *fakeInbox) { in.down = !in.down })
	case 2:
		b.change(id, func(in *fakeInbox) { in.loseReply = !in.loseReply })
	case 3:
		b.stop()
		m.start()
	case 4:
		if !b.ordered && m.mode != fsm.ModeAll { // otherwise the choice of collectors would change
			b.routes(to("c"), cluster("c", m.mode, [][]string{{id}, {"a", "b"}}[m.rand.IntN(2)]...))
		}
	case 5, 6, 7:
		m.consume(id, 2)
	default:
		for range 1 + m.rand.IntN(3) {
			m.produce()
		}
	}
}

// produce adds a file whose modification time is on the bubble's clock.
func (m *retainModel) produce() {
	name, temp := fmt.Sprintf("f%03d", len(m.files)), filepath.Join(disktest.MemDir(m.b.t), "f")
	mtime := time.Now().Add(-time.Second)
	err := os.WriteFile(temp, []byte(name), 0o644)
	if err == nil {
		err = os.Chtimes(temp, mtime, mtime)
	}
	if err == nil {
		err = os.Rename(temp, filepath.Join(m.b.dir, name))
	}
	if err != nil {
		m.b.t.Fatal(err)
	}
	m.files = append(m.files, name)
	m.b.ob.Rescan()
	if m.b.ordered {
		m.b.advance(200 * time.Millisecond) // the claim fixes the file's position
	}
}

// consume processes one in n files of a collector.
func (m *retainModel) consume(id string, n int) {
	m.b.change(id, func(in *fakeInbox) {
		for _, row := range in.published {
			if m.rand.IntN(n) == 0 {
				row.state.State, m.processed[id+row.name] = spool.ProcessingDone, true
			}
		}
	})
}

// checkInbox checks that an ordered outbox has filled an inbox without a gap or a repeat.
func (m *retainModel) checkInbox(id string) {
	m.b.change(id, func(in *fakeInbox) {
		for i, row := range in.published {
			if m.b.ordered && slices.Index(m.files, row.name) != slices.Index(m.files, in.published[0].name)+i {
				m.b.t.Errorf("collector %s got %s at position %d after %s", id, row.name, i, in.published[0].name)
			}
		}
	})
}

func (m *retainModel) finish() {
	b := m.b
	b.routes(to("c"), cluster("c", m.mode, "a", "b"))
	for range len(m.files)/5 + 5 {
		for _, id := range []string{"a", "b"} {
			b.change(id, func(in *fakeInbox) { in.down, in.loseReply = false, false })
			m.consume(id, 1)
		}
		b.advance(2 * time.Minute)
	}
	b.wantEmpty()
	m.checkInbox("a")
	m.checkInbox("b")
	for _, name := range m.files {
		if atA, atB := m.processed["a"+name], m.processed["b"+name]; !atA && !atB || m.mode == fsm.ModeAll && atA != atB {
			b.t.Errorf("%s: processed at a %v, at b %v", name, atA, atB)
		}
	}
	if s := b.ob.Stats(); s.Claimed+s.Retained != 0 {
		b.t.Errorf("the empty outbox counts %+v", s)
	}
}
