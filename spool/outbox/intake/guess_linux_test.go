package intake

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// emptyRecord is a Kept without files.
type emptyRecord struct{}

func (emptyRecord) Has(string, disk.Stat) bool { return false }
func (emptyRecord) Listed(disk.Entry)          {}
func (emptyRecord) EndPass()                   {}
func (emptyRecord) DemandFor(*File) Demand     { return DemandNone }

// create makes a file, a directory if the name ends with a slash, or a link if it ends with @.
func create(t *testing.T, dir, name string) {
	t.Helper()
	parent, base := filepath.Split(name)
	err := os.MkdirAll(filepath.Join(dir, parent), 0o700)
	if link, isLink := strings.CutSuffix(name, "@"); isLink {
		err = errors.Join(err, os.Symlink("target", filepath.Join(dir, link)))
	} else if base != "" {
		write(t, dir, name)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// guessedAfter returns the codes of the guessed entries. It calls meanwhile after the pass.
func guessedAfter(t *testing.T, f *Finder, meanwhile func()) (codes string) {
	t.Helper()
	c := f.NewCheckpoint()
	defer c.Close()
	find(t, f)
	meanwhile()
	time.Sleep(draftTime)
	find(t, f)
	if _, isReached := c.State(); !isReached {
		t.Fatalf("the checkpoint awaits %v", c.names)
	}
	for why := range c.Guessed() {
		codes += string(why.Code)
	}
	return codes
}

func TestCheckpointCountsTheEntriesThatAGuessLeavesOut(t *testing.T) {
	patterns := func(text string) spool.Patterns {
		p, err := spool.ParseSelector(text)
		if err != nil {
			t.Fatal(err)
		}
		return spool.Patterns{p}
	}
	csv := Selection{Match: patterns("*.csv")}
	for _, c := range []struct {
		entry          string
		selection      Selection
		outbox, copied string
	}{
		{".env", Selection{}, "hidden", "hidden"},
		{"sub/.git/refs/main", Selection{}, "hidden", "hidden"},
		{"gearbox.part", Selection{}, "temporary", "temporary"},
		{"run.tmp/a", Selection{}, "temporary", "temporary"},
		{"notes~", Selection{}, "temporary", "temporary"},
		{"latest@", Selection{}, "-", "link"},
		{"empty/", Selection{}, "", "empty-directory"},
		{".staging/", Selection{}, "", "hidden"},
		{".DS_Store", Selection{}, "", ""},
		{".snapshot/a", Selection{}, "", ""},
		{"Thumbs.db", Selection{}, "", ""},
		{"sub/.relay/lock", Selection{}, "", ""},
		{".env", Selection{Exclude: patterns("/.env")}, "", ""},
		{".git/HEAD", Selection{Exclude: patterns(".*")}, "", ""},
		{".git/HEAD", Selection{Exclude: patterns("/.git")}, "", ""},
		{"gearbox.part", Selection{Exclude: patterns("*.part")}, "", ""},
		{".env", Selection{Filter: regexp.MustCompile(`csv$`)}, "", ""},
		{".env", csv, "", ""},
		{".git/HEAD", csv, "", ""},
		{"empty/", csv, "", ""},
		{".old/a.csv", csv, "hidden", "hidden"},
		{"a.csv.part", csv, "temporary", "temporary"},
	} {
		c.selection.Subdirectories = true
		for kept, want := range map[Kept]string{nil: c.outbox, emptyRecord{}: c.copied} {
			if want == "-" { // the entry fails
				continue
			}
			synctest.Test(t, func(t *testing.T) {
				f, dir := newFinder(t, Config{Selection: c.selection, Kept: kept})
				create(t, dir, c.entry)
				if got := guessedAfter(t, f, func() {}); got != want {
					t.Errorf("%s, copied %v, %+v: got %q, want %q", c.entry, kept != nil, c.selection, got, want)
				}
			})
		}
	}
}

func TestDraftIsNoGuess(t *testing.T) {
	for _, name := range []string{".report", "report.part", ".staging/report"} {
		for _, isOrdered := range []bool{false, true} {
			t.Run(fmt.Sprint(name, isOrdered), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f, dir := newFinder(t, Config{Ordered: isOrdered})
					create(t, dir, name)
					path := filepath.Join(dir, name)
					if got := guessedAfter(t, f, func() { _ = os.WriteFile(path, []byte("more"), 0) }); got != "" {
						t.Errorf("a file that grows counts as %s", got)
					}
					writer, err := os.OpenFile(path, os.O_WRONLY, 0)
					if err != nil {
						t.Fatal(err)
					}
					if got := guessedAfter(t, f, func() {}); got != "" {
						t.Errorf("an open file counts as %s", got)
					}
					if got := guessedAfter(t, f, func() { _ = writer.Close() }); got == "" {
						t.Error("a finished file does not count")
					}
				})
			})
		}
	}
}

func TestHiddenArchiveIsNoGuess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, dir := newFinder(t, Config{})
		f.cfg.ArchiveDir = filepath.Join(dir, ".sent")
		create(t, dir, ".sent/a")
		if got := guessedAfter(t, f, func() {}); got != "" {
			t.Errorf("the archive counts as %s", got)
		}
	})
}
