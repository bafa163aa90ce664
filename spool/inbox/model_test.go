//go:build unix

package inbox

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// inboxModel is a simple model of the required behavior of an inbox.
type inboxModel struct {
	t    *rapid.T
	dir  string
	fd   *disktest.Disk
	in   *Inbox
	open map[uint64]spool.Staging // by seq

	written          map[uint64]string        // bytes of the open stagings
	kept             map[uint64]string        // bytes kept for a resume
	delivered        map[uint64]spool.Receipt // until settled
	files            map[string]string        // what a consumer sees
	watermark        uint64
	pendingWatermark uint64 // committed with the next group
}

func modelText(seq uint64) string {
	return fmt.Sprintf("the text of item %d, which is long enough to be cut", seq)
}
func modelName(seq uint64) string { return fmt.Sprintf("n%d", seq%3) }

func (m *inboxModel) seq() uint64 { return rapid.Uint64Range(1, 12).Draw(m.t, "seq") }

func (m *inboxModel) arrival(seq uint64) spool.Arrival {
	d := spool.Digest(sha256.Sum256([]byte(modelText(seq))))
	return spool.Arrival{Key: testID(seq), Name: modelName(seq), Size: int64(len(modelText(seq))), Digest: &d}
}

func (m *inboxModel) reopen() {
	if m.in != nil {
		if err := m.in.Close(); err != nil {
			m.t.Fatalf("close: %v", err)
		}
		m.watermark = max(m.watermark, m.pendingWatermark)
	}
	var err error
	if m.in, err = faultInbox(m.dir, m.fd); err != nil {
		m.t.Fatalf("open: %v", err)
	}
}

// crash simulates a kill or a power cut while stagings are open. A watermark that was not committed
// is lost, so the model returns to the committed one.
func (m *inboxModel) crash(power bool) {
	m.fd.CutPower()
	for _, s := range m.open {
		_ = s.Drop()
	}
	_ = m.in.Close()
	if power {
		m.fd.Restore(nil, m.dir)
	} else {
		m.fd.Revive()
		for seq, text := range m.written {
			if delete(m.kept, seq); len(text) >= 8 && seq > m.watermark {
				m.kept[seq] = text
			}
		}
	}
	if power {
		for seq := range m.open {
			delete(m.kept, seq) // may or may not survive; see resume
		}
	}
	m.open, m.written, m.pendingWatermark, m.in = map[uint64]spool.Staging{}, map[uint64]string{}, m.watermark, nil
	m.reopen()
}

// checkRejection reports whether the model expects Begin or Resume to fail, and if so checks err.
func (m *inboxModel) checkRejection(seq uint64, err error) bool {
	_, busy := m.open[seq]
	first, known := m.delivered[seq]
	var want string
	switch {
	case busy:
		want = spool.ErrInFlight.Error()
	case seq <= m.watermark:
		want = "settled"
	case known:
		want = "delivered"
	default:
		return false
	}
	got := "nothing"
	if d, ok := errors.AsType[*spool.DeliveredError](err); ok {
		got = "delivered"
		if first.Duplicate = true; d.Receipt != first {
			m.t.Fatalf("item %d: receipt %+v, first was %+v", seq, d.Receipt, first)
		}
	} else if _, ok := errors.AsType[*spool.SettledError](err); ok {
		got = "settled"
	} else if errors.Is(err, spool.ErrInFlight) {
		got = spool.ErrInFlight.Error()
	}
	if got != want {
		m.t.Fatalf("item %d: %v (%s), want %s", seq, err, got, want)
	}
	return true
}

func (m *inboxModel) begin(seq uint64) {
	s, err := m.in.Begin(m.arrival(seq))
	if m.checkRejection(seq, err) {
		return
	}
	if err != nil {
		m.t.Fatalf("begin %d: %v", seq, err)
	}
	delete(m.kept, seq)
	m.open[seq], m.written[seq] = s, ""
}

func (m *inboxModel) resume(seq uint64) {
	offset := int64(len(m.kept[seq]))
	s, err := m.in.Resume(m.arrival(seq), offset)
	if m.checkRejection(seq, err) {
		return
	}
	if off, ok := errors.AsType[*spool.OffsetError](err); ok && m.kept[seq] == "" {
		// After a power cut, the inbox may have kept more bytes than the model expects.
		if s, err = m.in.Resume(m.arrival(seq), off.Have); err == nil {
			m.kept[seq] = modelText(seq)[:off.Have]
		}
	}
	if err != nil {
		m.t.Fatalf("resume %d at %d: %v", seq, offset, err)
	}
	m.open[seq], m.written[seq] = s, m.kept[seq]
	delete(m.kept, seq)
}

func (m *inboxModel) publish(seq uint64) {
	s, text := m.open[seq], m.written[seq]
	delete(m.open, seq)
	delete(m.written, seq)
	r, err := s.Publish()
	if len(text) < len(modelText(seq)) {
		if !errors.Is(err, spool.ErrShort) {
			m.t.Fatalf("publish %d of %d bytes: %v", seq, len(text), err)
		}
		m.keepText(seq, text)
		return
	}
	if err != nil {
		m.t.Fatalf("publish %d: %v", seq, err)
	}
	m.commitWatermark()
	if _, taken := m.files[r.PublishedAs]; taken {
		m.t.Fatalf("publish %d: %s is taken", seq, r.PublishedAs)
	}
	m.files[r.PublishedAs] = text
	m.delivered[seq] = r
}

func (m *inboxModel) commitWatermark() {
	m.watermark = max(m.watermark, m.pendingWatermark)
	for k := range m.kept {
		if k <= m.watermark {
			delete(m.kept, k)
		}
	}
}

// flushWatermark commits the pending watermark, as Progress does in the background. It waits for the commit, because
// the results of the next steps depend on it.
func (m *inboxModel) flushWatermark(t *testing.T) {
	if m.pendingWatermark <= m.watermark {
		return
	}
	_, _ = m.in.Progress(testID(m.pendingWatermark)) // the item is delivered or settled
	nodetest.Eventually(t, "the commit of the watermark", func() (bool, string) {
		m.in.index.mu.Lock()
		defer m.in.index.mu.Unlock()
		committed := m.in.index.epochs[epochKey{testSpool, 7}].watermark
		return committed == m.pendingWatermark, fmt.Sprint(committed)
	})
	m.commitWatermark()
}

func (m *inboxModel) keepText(seq uint64, text string) {
	if len(text) >= 8 {
		m.kept[seq] = text
	}
}

// check compares what a consumer sees with the model.
func (m *inboxModel) check() {
	des, err := os.ReadDir(m.dir)
	if err != nil {
		m.t.Fatal(err)
	}
	if len(des)-1 != len(m.files) {
		m.t.Fatalf("%d files, want %d", len(des)-1, len(m.files))
	}
	for name, want := range m.files {
		if got, err := os.ReadFile(filepath.Join(m.dir, name)); err != nil || string(got) != want {
			m.t.Fatalf("%s is %q, %v; want %q", name, got, err, want)
		}
	}
}

// TestInboxAgainstModel runs random steps of senders, a consumer, kills and power
// cuts against a model. rapid prints the steps and the seed of a failure.
func TestInboxAgainstModel(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		m := &inboxModel{
			t: rt, dir: disktest.MemDir(t), fd: disktest.New(t), open: map[uint64]spool.Staging{}, written: map[uint64]string{},
			kept: map[uint64]string{}, delivered: map[uint64]spool.Receipt{}, files: map[string]string{},
		}
		m.reopen()
		defer func() { _ = m.in.Close() }()
		rt.Repeat(map[string]func(*rapid.T){
			"begin":  func(rt *rapid.T) { m.begin(m.seq()) },
			"resume": func(rt *rapid.T) { m.resume(m.seq()) },
			"write": func(rt *rapid.T) {
				seq := m.seq()
				s, ok := m.open[seq]
				if !ok {
					return
				}
				rest := modelText(seq)[len(m.written[seq]):]
				n := len(rest)
				if rapid.Bool().Draw(rt, "part") {
					n = rapid.IntRange(0, n).Draw(rt, "n")
				}
				if _, err := s.Write([]byte(rest[:n])); err != nil {
					rt.Fatalf("write: %v", err)
				}
				m.written[seq] += rest[:n]
			},
			"publish": func(rt *rapid.T) {
				if seq := m.seq(); m.open[seq] != nil {
					m.publish(seq)
				}
			},
			"keep or drop": func(rt *rapid.T) {
				seq := m.seq()
				s, ok := m.open[seq]
				if !ok {
					return
				}
				end := s.Drop
				if rapid.Bool().Draw(rt, "keep") {
					end = s.Keep
					m.keepText(seq, m.written[seq])
				}
				if err := end(); err != nil {
					rt.Fatalf("end: %v", err)
				}
				delete(m.open, seq)
				delete(m.written, seq)
			},
			"progress": func(rt *rapid.T) {
				seq := m.seq()
				m.flushWatermark(t)
				p, err := m.in.Progress(testID(seq))
				_, busy := m.open[seq]
				_, known := m.delivered[seq]
				switch {
				case busy && errors.Is(err, spool.ErrInFlight), !busy && seq <= m.watermark && p.Settled:
				case !busy && seq > m.watermark && known && p.Receipt != nil:
				case !busy && seq > m.watermark && !known && p.Offset == int64(len(m.kept[seq])) && (p.Offset > 0) == (err == nil):
				case !busy && seq > m.watermark && !known && m.kept[seq] == "" && err == nil:
					m.kept[seq] = modelText(seq)[:p.Offset] // after a power cut
				default:
					rt.Fatalf("progress of %d: %+v, %v", seq, p, err)
				}
			},
			"settle": func(rt *rapid.T) {
				if len(m.delivered) == 0 {
					return // the inbox ignores watermarks of unknown epochs
				}
				// Like a real sender, settle only items that were delivered.
				for m.delivered[m.pendingWatermark+1].ID != "" && rapid.Bool().Draw(rt, "one more") {
					m.pendingWatermark++
				}
				m.in.Settle(testSpool, []spool.Watermark{{Epoch: 7, Seq: m.pendingWatermark}})
			},
			"read": func(rt *rapid.T) {
				for _, name := range slices.Sorted(maps.Keys(m.files)) {
					if rapid.Bool().Draw(rt, "take") {
						if err := os.Remove(filepath.Join(m.dir, name)); err != nil {
							rt.Fatal(err)
						}
						delete(m.files, name)
					}
				}
			},
			"restart": func(rt *rapid.T) {
				for seq, s := range m.open {
					if err := s.Drop(); err != nil {
						rt.Fatal(err)
					}
					delete(m.open, seq)
					delete(m.written, seq)
				}
				m.reopen()
			},
			"kill":      func(rt *rapid.T) { m.crash(false) },
			"power cut": func(rt *rapid.T) { m.crash(true) },
			"":          func(rt *rapid.T) { m.check() },
		})
	})
}
