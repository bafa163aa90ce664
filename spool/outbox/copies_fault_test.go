//go:build unix

package outbox

import (
	"context"
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// noLinkCountDir is a file system that does not count links.
type noLinkCountDir struct{ disk.Dir }

func (d noLinkCountDir) Unwrap() disk.Dir { return d.Dir }

func (d noLinkCountDir) Stat(name string) (disk.Stat, error) {
	st, err := d.Dir.Stat(name)
	st.Links = min(st.Links, 1)
	return st, err
}

func (d noLinkCountDir) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	if err != nil {
		return nil, err
	}
	return noLinkCountDir{sub}, nil
}

func TestCopiesKeepFileMetadata(t *testing.T) {
	for name, wrap := range map[string]func(disk.Dir) disk.Dir{
		"no symbolic links": func(d disk.Dir) disk.Dir { return noSymlinkDir{d} },
		"no link counts":    func(d disk.Dir) disk.Dir { return noLinkCountDir{d} },
	} {
		t.Run(name, func(t *testing.T) { testCopies(t, wrap) })
	}
}

func testCopies(t *testing.T, wrap func(disk.Dir) disk.Dir) {
	m := newSimulation(t, 0)
	m.openDir = func(path string) (disk.Dir, error) {
		d, err := disk.Open(path)
		return wrap(d), err
	}
	m.must(m.open())
	for _, name := range []string{"f", "g"} {
		m.write(name, "one")
		d, err := disk.Open(m.dir)
		m.must(err)
		f, err := d.Append(name)
		m.must(err)
		m.must(errors.Join(f.SetTag("node-1"), f.SetOwner(0o604, -1), f.SetTimes(time.Unix(1e9, 5000)), f.Close(), d.Close()))
	}
	m.pickAll(toBoth)
	if s := m.o.Stats(); len(s.Fallbacks) != 1 || !strings.Contains(s.Fallbacks[0], "copied for each") {
		t.Errorf("fallbacks: %q", s.Fallbacks)
	}
	for _, queue := range []string{queueA, queueB} {
		q, _ := m.o.Queue(queue)
		items, names := m.take(queue, 10)
		slices.Sort(names)
		m.wantNames(queue, names, "f", "g")
		for _, it := range items {
			fi, err := os.Lstat(filepath.Join(q.dir.Path(), it.fileName()))
			m.must(err)
			if fi.Mode() != 0o604 || !fi.ModTime().Equal(time.Unix(1e9, 5000)) || it.Shared() || !it.Fixed {
				t.Errorf("%s: %v %v, %+v", queue, fi.Mode(), fi.ModTime(), it)
			}
			f, err := q.Open(it)
			m.must(err)
			if hops := spool.HopsOf(f.Tag()); hops != "node-1" {
				t.Errorf("%s has hops %q, want node-1", queue, hops)
			}
			m.must(f.Close())
		}
		m.finishAll(queue, items)
	}
	if left := m.leftovers(); len(left) > 0 {
		t.Errorf("left over: %v", left)
	}
	m.close()
}

// After any fault, a second Unpack returns all files, and the next Open finds the dead letters.
func TestUnpackLosesNoFileAfterAnyDiskFault(t *testing.T) {
	for i, f := range faults {
		for at := range disktest.Steps(t, math.MaxInt, sample{1, 7}.stride(f), i) {
			m := newSimulation(t, 2*(at%2)) // with and without .done files
			m.write("a", "one")
			m.must(m.open())
			m.pickAll(toA)
			m.write("both", "one")
			m.pickAll(toBoth)
			m.write("dead", "one")
			m.pickAll(toBoth)
			for _, queue := range []string{queueA, queueB} {
				q, _ := m.o.Queue(queue)
				items, _ := m.take(queue, 10)
				last := items[len(items)-1:]
				_, err := q.DeadLetter(t.Context(), last, make([]Reason, 1))
				m.must(err)
			}
			m.close()
			m.write("both", "one") // its name is taken again
			m.injectFault(f, at)
			_, err := Unpack(context.Background(), m.config())
			ended := len(m.disk.Ops()) < at
			m.restart(f, at)
			if err != nil {
				_, err = Unpack(context.Background(), m.config())
				m.must(err)
			}
			var names []string
			des, err := os.ReadDir(m.dir)
			m.must(err)
			for _, de := range des {
				if name := de.Name(); name[0] != '.' && !strings.HasSuffix(name, intake.DoneSuffix) {
					names = append(names, name)
					if _, err := os.Lstat(filepath.Join(m.dir, name+intake.DoneSuffix)); m.ready == intake.DoneFile && err != nil {
						t.Errorf("%s has no .done file", name)
					}
				}
			}
			m.wantNames("back in the outbox", names, "a", "both", "both~2")
			m.must(m.open())
			var dead []Dead
			m.must(m.o.DeadLetters().Each(t.Context(), AllDead, func(d Dead) error { dead = append(dead, d); return nil }))
			if len(dead) != 2 || dead[0].Queue == dead[1].Queue {
				t.Errorf("dead letters: %+v", dead)
			}
			m.close()
			if t.Failed() {
				t.Fatalf("%s at %d", f.name, at)
			}
			if ended {
				break
			}
		}
	}
}

func TestOneOfSeveralCopiesIsUnpacked(t *testing.T) {
	m := newSimulation(t, 0)
	m.openDir = func(path string) (disk.Dir, error) {
		d, err := disk.Open(path)
		return noSymlinkDir{d}, err
	}
	m.must(m.open())
	m.write("f", "one")
	m.pickAll(toBoth)
	m.close()
	done, err := Unpack(t.Context(), m.config())
	m.must(err)
	if want := (Unpacked{Files: 1, Again: 1}); done != want {
		t.Errorf("%+v, want %+v", done, want)
	}
	m.wantNames("below .relay", m.leftovers(), "f")
}

// A power cut could otherwise leave a file in shared/ without its queue links.
func TestOldFileMovesAfterItsQueuesAreDurable(t *testing.T) {
	m := newSimulation(t, 0)
	m.writeV1Outbox()
	m.must(m.open())
	defer m.close()
	isSynced := map[string]bool{}
	for _, op := range m.disk.Ops() {
		if op.Kind == "rename" && strings.HasSuffix(op.Name, ".c1") {
			for _, id := range clusterMembers["all"] {
				want(t, "the queue of "+id+" is synced", isSynced[QueueName("all", id)], true)
			}
			return
		}
		if op.Kind == "dirsync" {
			isSynced[filepath.Base(op.Dir)] = true
		}
	}
	t.Error("the claim was not moved")
}

// A file in shared/ without a plan or a queue link would be lost.
func TestCopyPlanIsDurableBeforeClaim(t *testing.T) {
	m := newSimulation(t, 0)
	m.openDir = func(path string) (disk.Dir, error) {
		d, err := m.disk.Open(path)
		return noSymlinkDir{d}, err
	}
	m.must(m.open())
	m.write("f", "one")
	m.disk.Reset()
	m.pickAll(toBoth)
	var got []string
	for _, op := range m.disk.Ops() {
		switch {
		case op.Kind == "sync" && strings.HasSuffix(op.Name, planSuffix):
			got = append(got, "plan")
		case op.Kind == "dirsync" && filepath.Base(op.Dir) == sharedName:
			got = append(got, "shared")
		case op.Kind == "rename" && op.Name == "f":
			got = append(got, "claim")
		}
	}
	m.wantNames("steps", got, "plan", "shared", "claim", "shared")
	m.close()
}
