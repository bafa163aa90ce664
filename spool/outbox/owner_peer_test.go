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

// peer is a model of a collector. It answers as an inbox does: with the receipt it gave
// before, or that the sender said that an id is over.
type peer struct {
	marks    map[uint64]uint64 // by epoch
	receipts map[spool.ID]string
	got      map[string]int // <name>=<text>: how often it was published
}

type peerAnswer int

const (
	answerAgain   peerAnswer = iota // it has not got it, or it is not known whether it has
	answerHas                       // here is the receipt
	answerRefused                   // another one may have it
	answerNever
	answerChanged // the file is not what was offered
	answerGone
)

// send offers a file to a collector, which may refuse it, fail, or lose its answer.
func (m *owner) send(q *Queue, p *peer, it Item) (peerAnswer, error) {
	text, err := read(q, it)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return answerGone, nil
	case errors.Is(err, ErrChanged):
		return answerChanged, nil
	case err != nil:
		return answerAgain, err
	case m.stopped.Load():
		return answerAgain, errStopped
	}
	key := q.name + "/" + it.Name
	m.tries[key]++
	luck := m.hash(key, m.tries[key]) % 8
	if m.tries[key] > 3 {
		luck = 7
	}
	cluster, _, _ := CutQueueName(q.name)
	n, _ := it.Note.(int) // how often it is not known whether a collector got it
	switch {
	case it.Name == "f03" && q.name == "all@a2" && !m.again["dead f03"], it.Name == "f15" && q.name == "all@a3" && !m.again["dead f15"]:
		return answerNever, nil
	case luck == 0:
		return answerAgain, nil
	case luck == 1 && !it.Fixed && n == 0 && !it.Earlier:
		return answerRefused, nil
	case luck == 2 && !it.Fixed && (n > 0 || it.Earlier):
		m.maybe[cluster+"/"+it.Name] = true
		return answerRefused, nil
	}
	if !p.publish(m.t, q.name, it, text) {
		return answerChanged, nil
	}
	if it.Name == m.change && !m.again["changed"] {
		m.again["changed"] = true
		m.text[it.Name] = "it changed after it was sent"
		d, at := q.place(it)
		m.must(os.WriteFile(filepath.Join(d.Path(), at), []byte(m.text[it.Name]), 0o640))
	}
	if luck == 3 {
		it.Note = n + 1
		return answerAgain, nil
	}
	return answerHas, nil
}

func read(q *Queue, it Item) (string, error) {
	f, err := q.Open(it)
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(f)
	return string(text), errors.Join(err, f.Unchanged(), f.Close())
}

func (p *peer) settle(marks []spool.Mark) {
	for _, m := range marks {
		p.marks[m.Epoch] = max(p.marks[m.Epoch], m.Seq)
	}
}

// publish reports whether the collector has the file now; if not, it knows the id with
// another content.
func (p *peer) publish(t *testing.T, name string, it Item, text string) bool {
	t.Helper()
	key := it.Name + "=" + text
	if mark, known := p.marks[it.ID.Epoch]; known && it.ID.Seq <= mark {
		t.Errorf("%s was told that %x.%x is over, and gets %s under that id", name, it.ID.Epoch, it.ID.Seq, it.Name)
	}
	if was, known := p.receipts[it.ID]; known {
		return was == key
	}
	p.receipts[it.ID] = key
	p.got[key]++
	return true
}

// left lists the files below .relay that should not outlive the deliveries.
func (m *owner) left() []string {
	var left []string
	err := filepath.WalkDir(m.dir, func(path string, de fs.DirEntry, err error) error {
		name, _ := filepath.Rel(m.dir, path)
		switch name {
		case ".relay/lock", ".relay/spool-id", ".relay/epochs", ".relay/claimed":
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
func (m *owner) check() {
	t := m.t
	t.Helper()
	if left := m.left(); len(left) > 0 {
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
	for name, text := range m.text {
		if kept[text] != 1 && (name != "f02" || kept[text] != 0) { // it may have been dropped last
			t.Errorf("the archive has %s %d times", name, kept[text])
		}
		delete(kept, text)
	}
	if len(kept) > 0 {
		t.Errorf("in the archive: %v", kept)
	}
}

func (m *owner) checkCluster(name, cluster string) {
	m.t.Helper()
	total := 0
	key := name + "=" + m.text[name]
	for _, id := range members[cluster] {
		queue := QueueName(cluster, id)
		n := m.peers[queue].got[key]
		total += n
		want := 1
		if name == "f02" && id == "a3" {
			want = 0
		}
		if cluster == "all" && n != want {
			m.t.Errorf("%s has %s %d times", queue, name, n)
		}
	}
	if cluster != "all" && (total == 0 || total > 1 && !m.maybe[cluster+"/"+name]) {
		m.t.Errorf("cluster %s has %s %d times", cluster, name, total)
	}
}
