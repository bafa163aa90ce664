//go:build unix

package bucket

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// failKind fails all operations of a kind, such as "sync", or of a kind and a file suffix, such as
// "remove .journal". FailWhen(nil) ends the failures.
func failKind(d *disktest.Disk, kind string) {
	what, suffix, _ := strings.Cut(kind, " ")
	d.FailWhen(func(op disktest.Op) error {
		if op.Kind == what && strings.HasSuffix(op.Name, suffix) {
			return errDisk
		}
		return nil
	})
}

// putSome puts six numbered entries across three slices, with up to three attempts each. It returns
// the accepted entries.
func putSome(m *Maker, run int) (accepted []string) {
	for i := range 6 {
		entry := fmt.Sprintf("%d.%d", run, i)
		for range 3 {
			if m.Put([]byte(entry)) == nil {
				accepted = append(accepted, entry)
				break
			}
		}
		time.Sleep(400 * time.Millisecond)
	}
	return accepted
}

// everyChange runs a scenario with a fault at disk operation 1, 2 and so on, until the scenario
// ends before it reaches the fault. The scenario returns its number of operations.
func everyChange(t *testing.T, scenario func(t *testing.T, d *disktest.Disk, n int) (changes int)) {
	for n := 1; ; n++ {
		changes := 0
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { changes = scenario(t, disktest.New(t), n) })
		})
		if changes < n {
			if n < 20 {
				t.Fatalf("only %d disk operations; the scenario is too short to be meaningful", changes)
			}
			return
		}
	}
}

func TestAnyChangeMayFail(t *testing.T) {
	for _, journal := range []bool{false, true} {
		for _, more := range []int{0, 1} {
			t.Run(fmt.Sprintf("journal=%t,more=%d", journal, more), func(t *testing.T) {
				everyChange(t, func(t *testing.T, d *disktest.Disk, n int) int {
					dir := disktest.MemDir(t)
					cfg := Config{Dir: dir, Unit: time.Second, NoJournal: !journal, open: d.Open}
					d.FailAt(n, syscall.ENOSPC, more)
					m, err := Open(cfg)
					for err != nil { // each attempt uses up an injected failure
						m, err = Open(cfg)
					}
					accepted := putSome(m, 0)
					time.Sleep(time.Hour) // lets all retries run
					mustClose(t, m)
					if len(accepted) != 6 {
						t.Errorf("only %d entries were accepted", len(accepted))
					}
					changes := len(d.Ops())
					// The next Open removes an empty journal whose creation and removal both
					// failed.
					d.FailWhen(nil)
					mustClose(t, mustOpen(t, cfg))
					checkOnce(t, dir, accepted)
					checkStage(t, dir)
					return changes
				})
			})
		}
	}
}

func TestAnyChangeMayFailOnNFS(t *testing.T) {
	everyChange(t, func(t *testing.T, d *disktest.Disk, n int) int {
		dir := disktest.MemDir(t)
		m := mustOpen(t, Config{Dir: dir, Unit: time.Second, open: disktest.NewNFS(d.Open).Open})
		d.FailAt(n, syscall.EIO)
		accepted := putSome(m, 0)
		time.Sleep(time.Hour) // lets all retries run
		mustClose(t, m)
		checkOnce(t, dir, accepted)
		return len(d.Ops())
	})
}

// Close makes exactly one more attempt. A slice that fails is kept if it has a journal or its file
// is complete. Otherwise Close reports its entries as lost.
func TestAnyChangeMayFailAtClose(t *testing.T) {
	for _, journal := range []bool{false, true} {
		for n, changes := 1, 1; n <= changes; n++ {
			t.Run(fmt.Sprintf("journal=%t,%d", journal, n), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					dir, d := disktest.MemDir(t), disktest.New(t)
					cfg := Config{Dir: dir, NoJournal: !journal, open: d.Open}
					m := mustOpen(t, cfg)
					mustPut(t, m, "a", "b")
					d.FailAt(n, errDisk)
					err := m.Close()
					changes = len(d.Ops())
					d.FailWhen(nil)
					lost := err != nil && strings.Contains(err.Error(), "entries lost: 2")
					mustClose(t, mustOpen(t, cfg))
					if !lost {
						checkOnce(t, dir, []string{"a", "b"})
					} else if journal || len(published(t, dir)) > 0 {
						t.Errorf("entries were reported as lost, journal=%t, published: %q, %v", journal, published(t, dir), err)
					}
				})
			})
		}
	}
}

// The process is killed before each disk operation in turn.
func TestKilledAtAnyChange(t *testing.T) {
	everyChange(t, func(t *testing.T, d *disktest.Disk, n int) (changes int) {
		dir := disktest.MemDir(t)
		cfg := Config{Dir: dir, Unit: time.Second, open: d.Open}
		var accepted []string
		for run, kill := range []int{n, n%13 + 1, 10_000} { // the second kill hits the recovery, at a varying step
			d.FailAt(kill, disktest.ErrPowerCut)
			if m, err := Open(cfg); err == nil {
				accepted = append(accepted, putSome(m, run)...)
				time.Sleep(time.Minute)
				_ = m.Close()
			}
			if run == 0 {
				changes = len(d.Ops())
			}
			d.Revive()
		}
		checkOnce(t, dir, accepted)
		checkStage(t, dir)
		return changes
	})
}

// The files that Close has written survive a power cut.
func TestFilesAreDurableAfterClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, d := disktest.MemDir(t), disktest.New(t)
		m := mustOpen(t, Config{Dir: dir, Unit: time.Second, open: d.Open})
		accepted := putSome(m, 0)
		mustClose(t, m)
		d.CutPower()
		d.Restore(nil, dir)
		checkOnce(t, dir, accepted)
	})
}

// The crash guarantees depend on this order; see the package comment.
func TestOrderOfDiskOperations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := disktest.New(t)
		m := mustOpen(t, Config{Dir: disktest.MemDir(t), open: d.Open})
		d.Reset()
		mustPut(t, m, "a")
		mustClose(t, m)
		var got []string
		for _, op := range d.Ops() {
			got = append(got, op.Kind+" "+op.Name)
		}
		want := []string{
			"create 10957.0.1.journal", "write 10957.0.1.journal", "write 10957.0.1.journal",
			"remove .new.10957.0.1.whole", "create .new.10957.0.1.whole", "write .new.10957.0.1.whole", "sync .new.10957.0.1.whole",
			"rename .new.10957.0.1.whole", "dirsync ", "remove 10957.0.1.journal",
			"rename 10957.0.1.whole", "dirsync ",
		}
		if !slices.Equal(got, want) {
			t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	})
}

// A partly written record ends its journal. Later entries go into a new journal, where they can be
// read.
func TestPutFailsWhenTheJournalCannotBeWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, d := disktest.MemDir(t), disktest.New(t)
		cfg := Config{Dir: dir, open: d.Open}
		m := mustOpen(t, cfg)
		mustPut(t, m, "before")
		d.FailWhen(func(op disktest.Op) error {
			if op.Kind == "write" {
				return syscall.ENOSPC // half of the data is written
			}
			return nil
		})
		if err := m.Put([]byte("torn")); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("put: %v", err)
		}
		failKind(d, "create .whole")
		mustPut(t, m, "after")
		d.CutPower()
		_ = m.Close()
		d.Revive()
		mustClose(t, mustOpen(t, cfg))
		checkOnce(t, dir, []string{"before", "after"})
		if there := fmt.Sprint(published(t, dir)); strings.Contains(there, "to") {
			t.Errorf("the rejected entry was published: %q", there)
		}
	})
}

func TestFailedDirectorySyncIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, d := disktest.MemDir(t), disktest.New(t)
		var reported []error
		m := mustOpen(t, Config{Dir: dir, open: d.Open, OnError: func(err error) { reported = append(reported, err) }})
		fail := func() {
			d.FailWhen(func(op disktest.Op) error {
				if op.Kind == "dirsync" && op.Dir == dir {
					return errDisk
				}
				return nil
			})
		}
		mustPut(t, m, "a")
		fail()
		synctest.Sleep(time.Hour)
		if len(reported) < 100 || !errors.Is(reported[99], ErrUnsynced) {
			t.Errorf("reported errors: %v", reported)
		}
		d.FailWhen(nil)
		synctest.Sleep(time.Minute)
		if len(m.waiting) > 0 || m.pending > 0 {
			t.Errorf("%d slices wait, %d bytes", len(m.waiting), m.pending)
		}
		fail()
		mustPut(t, m, "b")
		err := m.Close()
		if !errors.Is(err, ErrUnsynced) || strings.Contains(err.Error(), "lost") || strings.Contains(err.Error(), "kept") {
			t.Errorf("close: %v", err)
		}
		checkOnce(t, dir, []string{"a", "b"})
	})
}

// With Write and Journal, a slice is passed to Write once unless the process is killed. A failure
// to remove the journal does not repeat the call.
func TestWriteIsNotRepeatedWhenTheJournalCannotBeRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, d := disktest.MemDir(t), disktest.New(t)
		var got []string
		cfg := Config{Dir: dir, open: d.Open, Write: func(name string, content []byte) error {
			got = append(got, name+" "+string(content))
			return nil
		}}
		m := mustOpen(t, cfg)
		failKind(d, "remove .journal")
		mustPut(t, m, "a")
		synctest.Sleep(time.Hour)
		if !slices.Equal(got, []string{"10957.0.bucket a"}) {
			t.Errorf("written %q", got)
		}
		_ = m.Close() // as if killed: the journal is still there
		d.FailWhen(nil)
		mustClose(t, mustOpen(t, cfg))
		if !slices.Equal(got, []string{"10957.0.bucket a", "10957.0.bucket a"}) {
			t.Errorf("Write calls after the restart: %q, want the slice twice", got)
		}
		checkPublished(t, dir, nil)
	})
}

func TestDamagedJournalIsSetAside(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		var reported []error
		cfg := Config{Dir: dir, OnError: func(err error) { reported = append(reported, err) }}
		mustClose(t, mustOpen(t, cfg))
		stage := filepath.Join(dir, stateDir, "=")
		good := string(journalOf("good"))
		for name, content := range map[string]string{
			"7.1.1.journal":    good + strings.Repeat("\x00", 100), // zeros after a power cut
			"7.2.2.journal":    "something else",
			"7.3.3.journal":    good + "\x00\x00\x00\x08torn", // a kill in the middle of a Put
			"7.4.4.journal":    journalMagic[:5],
			"7.5.5.journal":    "",
			"7.6.6.journal":    strings.Replace(good, "good", "evil", 1),
			"7.7.7.part":       "half",
			".new.7.7.7.whole": "half",
			"7.8.8.whole":      "whole",
			"7.8.8.journal":    good,
			"notes":            "an unrelated file",
		} {
			if err := os.WriteFile(filepath.Join(stage, name), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		for range 2 { // the second Open reports nothing
			mustClose(t, mustOpen(t, cfg))
		}
		checkStage(t, dir, "7.1.1.damaged", "7.2.2.damaged", "7.6.6.damaged", "notes")
		if want := "map[7.1.bucket:good 7.3.bucket:good 7.8.bucket:whole]"; fmt.Sprint(published(t, dir)) != want {
			t.Errorf("published %q, want %s", published(t, dir), want)
		}
		if len(reported) != 3 || !errors.Is(reported[0], ErrJournal) {
			t.Errorf("reported errors: %v", reported)
		}
	})
}

// Open succeeds on a full disk, because space may become free later.
func TestOpenOnAFullDisk(t *testing.T) {
	dir, d := disktest.MemDir(t), disktest.New(t)
	mustClose(t, mustOpen(t, Config{Dir: dir, open: d.Open}))
	d.FailWhen(func(op disktest.Op) error {
		if op.Kind == "create" {
			return syscall.ENOSPC
		}
		return nil
	})
	m := mustOpen(t, Config{Dir: dir, NoJournal: true, open: d.Open})
	mustPut(t, m, "a")
	if err := m.Close(); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("close: %v", err)
	}
}

// The only entry of a slice is rejected because the journal cannot be written. No file appears, and
// Encode is not called.
func TestNoFileForASliceWithoutEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, d := disktest.MemDir(t), disktest.New(t)
		m := mustOpen(t, Config{Dir: dir, open: d.Open, Encode: func(entries [][]byte) ([]byte, error) {
			if len(entries) == 0 {
				t.Error("Encode was called without entries")
			}
			return joinEntries(entries)
		}})
		d.FailAt(3, syscall.ENOSPC) // the first two operations create the journal
		if err := m.Put([]byte("entry")); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("put: got %v, want ENOSPC", err)
		}
		time.Sleep(time.Minute)
		mustClose(t, m)
		checkPublished(t, dir, nil)
	})
}
