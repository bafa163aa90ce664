//go:build unix

package outbox

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

// fakeCollector models a collector. Like an inbox, it responds to a known id with the earlier
// receipt. It fails the test if it gets an id that a watermark has passed.
type fakeCollector struct {
	watermarks map[uint64]uint64 // by epoch
	receipts   map[spool.ID]string
	published  map[string]int // <name>=<text>: how often it was published
}

type sendResult int

const (
	resultRetry     sendResult = iota // the file was not published, or the outcome is unknown
	resultDelivered                   // the collector returned a receipt
	resultRejected                    // the file may go to another collector
	resultDead
	resultChanged // the file is not what was offered
	resultGone
)

// send offers a file to a collector, which may reject it, fail, or lose its response.
func (m *simulation) send(q *Queue, p *fakeCollector, it Item) (sendResult, error) {
	text, err := read(q, it)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return resultGone, nil
	case errors.Is(err, ErrChanged):
		return resultChanged, nil
	case err != nil:
		return resultRetry, err
	case m.stopped.Load():
		return resultRetry, errStopped
	}
	key := q.name + "/" + it.Name
	m.attempts[key]++
	roll := m.hash(key, m.attempts[key]) % 8
	if m.attempts[key] > 3 {
		roll = 7
	}
	cluster, _, _ := CutQueueName(q.name)
	n, _ := it.Note.(int) // the number of attempts with an unknown outcome
	switch {
	case it.Name == "f03" && q.name == "all@a2" && !m.happened["dead f03"], it.Name == "f15" && q.name == "all@a3" && !m.happened["dead f15"]:
		return resultDead, nil
	case roll == 0:
		return resultRetry, nil
	case roll == 1 && !it.Fixed && n == 0 && !it.FromEarlierRun:
		return resultRejected, nil
	case roll == 2 && !it.Fixed && (n > 0 || it.FromEarlierRun):
		m.inDoubt[cluster+"/"+it.Name] = true
		return resultRejected, nil
	}
	if !p.publish(m.t, q.name, it, text) {
		return resultChanged, nil
	}
	if it.Name == m.modifyAfterSend && !m.happened["changed"] {
		m.happened["changed"] = true
		m.content[it.Name] = "it changed after it was sent"
		d, at := q.locate(it)
		m.must(os.WriteFile(filepath.Join(d.Path(), at), []byte(m.content[it.Name]), 0o640))
	}
	if roll == 3 {
		it.Note = n + 1
		return resultRetry, nil
	}
	return resultDelivered, nil
}

func read(q *Queue, it Item) (string, error) {
	f, err := q.Open(it)
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(f)
	return string(text), errors.Join(err, f.Unchanged(), f.Close())
}

func (p *fakeCollector) settle(watermarks []spool.Watermark) {
	for _, m := range watermarks {
		p.watermarks[m.Epoch] = max(p.watermarks[m.Epoch], m.Seq)
	}
}

// publish reports whether the collector has the file now. It returns false if the collector knows
// the id with different content.
func (p *fakeCollector) publish(t *testing.T, name string, it Item, text string) bool {
	t.Helper()
	key := it.Name + "=" + text
	if mark, known := p.watermarks[it.ID.Epoch]; known && it.ID.Seq <= mark {
		t.Errorf("%s has a watermark at or above %x.%x, but received %s under that id", name, it.ID.Epoch, it.ID.Seq, it.Name)
	}
	if was, known := p.receipts[it.ID]; known {
		return was == key
	}
	p.receipts[it.ID] = key
	p.published[key]++
	return true
}

// leftovers lists the files below .relay that should not outlive the deliveries.
func (m *simulation) leftovers() []string {
	var left []string
	err := filepath.WalkDir(m.dir, func(path string, de fs.DirEntry, err error) error {
		name, _ := filepath.Rel(m.dir, path)
		switch name {
		case ".relay/lock", ".relay/spool-id", ".relay/epochs":
			return nil
		case ".relay/" + linksName:
			return fs.SkipDir
		}
		if err == nil && !de.IsDir() {
			left = append(left, name)
		}
		return err
	})
	m.must(err)
	return left
}

// check makes sure that every file reached each of its recipients once, that it is in the
// archive once, and that nothing else is left.
func (m *simulation) check() {
	t := m.t
	t.Helper()
	if left := m.leftovers(); len(left) > 0 {
		t.Errorf("left over: %v", left)
	}
	for _, name := range slices.Sorted(maps.Keys(m.files)) {
		for _, cluster := range m.files[name] {
			m.checkCluster(name, cluster)
		}
	}
	if s := m.o.Stats(); s.Claimed != 0 || s.Dead != 0 {
		t.Errorf("stats of an empty outbox: %+v", s)
	}
	if m.archive == "" {
		return
	}
	kept := map[string]int{}
	des, err := os.ReadDir(m.archive)
	m.must(err)
	for _, de := range des {
		text, err := os.ReadFile(filepath.Join(m.archive, de.Name()))
		m.must(err)
		kept[string(text)]++
	}
	for name, text := range m.content {
		if kept[text] != 1 && (name != "f02" || kept[text] != 0) { // it may have been dropped last
			t.Errorf("the archive has %s %d times", name, kept[text])
		}
		delete(kept, text)
	}
	if len(kept) > 0 {
		t.Errorf("in the archive: %v", kept)
	}
}

func (m *simulation) checkCluster(name, cluster string) {
	m.t.Helper()
	total := 0
	key := name + "=" + m.content[name]
	for _, id := range clusterMembers[cluster] {
		queue := QueueName(cluster, id)
		n := m.collectors[queue].published[key]
		total += n
		want := 1
		if name == "f02" && id == "a3" {
			want = 0
		}
		if cluster == "all" && n != want {
			m.t.Errorf("%s has %s %d times", queue, name, n)
		}
	}
	if cluster != "all" && (total == 0 || total > 1 && !m.inDoubt[cluster+"/"+name]) {
		m.t.Errorf("cluster %s has %s %d times", cluster, name, total)
	}
}
