package intake

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

func TestSystemEntriesAreLeftOutUnlessFinalNamesAllowsThem(t *testing.T) {
	for _, c := range []struct {
		name, final string
		isLeftOut   bool
	}{
		{"#recycle/order.pdf", "", true}, {"a/@eaDir/b/c.jpg", "", true}, {"$RECYCLE.BIN/x", "", true},
		{"a/THUMBS.DB", "", true}, {"~$order.xlsx", "", true}, {"orders.laccdb", "", true},
		{"recycle/order.pdf", "", false}, {"#recycled", "", false}, {"lost+found", "", false},
		{"#recycle/order.pdf", "^#recycle/", false}, {"a/Thumbs.db", `Thumbs\.db$`, false},
		{"a/Icon\r", "", true}, {"Icon\r", ".*", true}, {"Icon", "", false},
		{"#recycle/order.tmp", `\.tmp$`, true}, {"lost+found/a", ".", true},
	} {
		var x Selection
		if c.final != "" {
			x.Final = regexp.MustCompile(c.final)
		}
		if why := x.exclusionReason(c.name, false); (why.Code == SystemEntry.Code) != c.isLeftOut {
			t.Errorf("%+v: got %q", c, why.Text)
		}
	}
}

func TestExcludedDirectoryCountsOnce(t *testing.T) {
	for _, cfg := range []Config{{}, {Selection: Selection{Subdirectories: true}}, {Ordered: true}} {
		cfg.Ready = Rename
		cfg.Ignore = regexp.MustCompile(`\.bak$`)
		f, dir := newFinder(t, cfg, "Thumbs.db", "a.bak")
		if err := os.Mkdir(filepath.Join(dir, "#recycle"), 0o700); err != nil {
			t.Fatal(err)
		}
		write(t, dir, "#recycle/a")
		write(t, dir, "#recycle/b")
		want := map[Reason]Count{SystemEntry: {N: 2, Sample: "#recycle"}, Ignored: {N: 1, Sample: "a.bak"}}
		for range 2 {
			f.Rescan()
			found := find(t, f)
			if s := f.Stats(); len(found)+s.Unclaimed > 0 || !maps.Equal(s.LeftOut, want) {
				t.Errorf("%+v: found %q; %+v", cfg, found, s)
			}
		}
	}
}

func patterns(t *testing.T, text string) spool.Patterns {
	t.Helper()
	p, err := spool.ParseSelector(text)
	if err != nil {
		t.Fatal(err)
	}
	return spool.Patterns{p}
}

func TestMatchAndExclude(t *testing.T) {
	x := Selection{Match: patterns(t, "{*.csv,cache}"), Exclude: patterns(t, "{~*,cache/,eu/old/,tmp*}")}
	for name, want := range map[string]Reason{
		"a.csv": {}, "d/a.csv": {}, "html.csv": {}, "cache": {}, "us/eu/old/a.csv": {},
		"a.csv.part": {}, ".a.csv.X1b2": {}, // a flush waits for them
		"a.txt": Unmatched, "a.txt.part": Unmatched, "a.csv.done": Unmatched,
		"~a.csv": Excluded, "d/cache/a.csv": Excluded, "eu/old/a.csv": Excluded, "tmp1/a.csv": Excluded,
	} {
		if got := x.exclusionReason(name, false); got != want {
			t.Errorf("%s: got %q, want %q", name, got.Text, want.Text)
		}
	}
	x.HasDoneFiles = true
	if x.Excludes("a.csv.done", false) || !x.Excludes("a.txt.done", false) {
		t.Error("a .done file does not follow its file")
	}
}

func TestFileThatIsRenamedToATemporaryNameMustMatch(t *testing.T) {
	f, _ := newFinder(t, Config{Ready: Rename, Selection: Selection{Match: patterns(t, "*.csv")}}, "a.csv.part")
	f.events.add("a.csv.part", true)
	if found := find(t, f); len(found) > 0 {
		t.Errorf("found %q", found)
	}
}

func TestDoneFileThatHasItsOwnDoneFileIsSent(t *testing.T) {
	f, _ := newFinder(t, Config{Ready: DoneFile}, "job.done", "job.done.done")
	f.events.add("job.done.done", false)
	if found := find(t, f); !slices.Equal(found, []string{"job.done"}) {
		t.Errorf("found %q", found)
	}
}

func TestTemporaryDirectories(t *testing.T) {
	s := Selection{Filter: regexp.MustCompile(`\.csv$`), Final: regexp.MustCompile(`\.part$|^keep\.tmp/`)}
	for name, want := range map[string]string{
		"a.csv":                    "",
		"batch/a.csv":              "",
		"batch.tmp/a.csv":          "batch.tmp",
		"batch.TMP/sub/a.csv":      "batch.TMP",
		"job/_temporary/0/a.csv":   "job/_temporary",
		"not_temporary/a.csv":      "",
		"spare.part/a.csv":         "",
		"keep.tmp/a.csv":           "",
		"spare.part/new.tmp/a.csv": "spare.part/new.tmp",
	} {
		waits := s.JudgeName(name, true) == Verdict{Wait, AwaitsDirRename}
		if got := s.TemporaryDir(name); got != want || waits != (want != "") {
			t.Errorf("%s: got %q, want %q; waits: %t", name, got, want, waits)
		}
	}
	if got := s.JudgeName("batch.tmp/filtered.txt", false); got != (Verdict{LeaveOut, Filtered}) {
		t.Errorf("a filtered file in a temporary directory: %+v", got)
	}
}

func TestVerdicts(t *testing.T) {
	csv := regexp.MustCompile(`\.csv$`)
	link := disk.Stat{Mode: fs.ModeSymlink}
	for _, c := range []struct {
		Selection
		Entry
		want Verdict
	}{
		{Selection{}, Entry{Name: "a"}, Verdict{Decision: Send}},
		{Selection{}, Entry{Name: ".a"}, Verdict{LeaveOut, Hidden}},
		{Selection{Tree: true}, Entry{Name: ".a"}, Verdict{Decision: Send}},
		{Selection{Subdirectories: true}, Entry{Name: ".git/a"}, Verdict{LeaveOut, Hidden.Below(".git")}},
		{Selection{}, Entry{Name: "a.part"}, Verdict{Wait, AwaitsRename}},
		{Selection{}, Entry{Name: "a.part", IsRenamedIn: true}, Verdict{Decision: Send}},
		{Selection{HasDoneFiles: true}, Entry{Name: "a.part"}, Verdict{Decision: Send}},
		{Selection{HasDoneFiles: true}, Entry{Name: "a.done"}, Verdict{LeaveOut, DoneFlag}},
		{Selection{Filter: csv}, Entry{Name: "a.csv.part"}, Verdict{Wait, AwaitsRename}},
		{Selection{Filter: csv}, Entry{Name: "a.csv.part", IsRenamedIn: true}, Verdict{LeaveOut, Filtered}},
		{Selection{Filter: csv}, Entry{Name: "a.txt.part"}, Verdict{LeaveOut, Filtered}},
		{Selection{}, Entry{Name: "a.swp"}, Verdict{Decision: Send}},
		{Selection{IsCopied: true}, Entry{Name: "a.swp"}, Verdict{LeaveOut, WorkingFile}},
		{Selection{}, Entry{Name: "a", Stat: link}, Verdict{Wait, checkType(link.Mode)}},
		{Selection{IsCopied: true}, Entry{Name: "a", Stat: link}, Verdict{LeaveOut, Link}},
		{Selection{}, Entry{Name: "d", Stat: disk.Stat{Mode: fs.ModeDir}}, Verdict{Wait, checkType(fs.ModeDir)}},
		{Selection{}, Entry{Name: "d/a"}, Verdict{Wait, invalidName(spool.CheckName("d/a"))}},
	} {
		if got := c.Judge(c.Entry); got != c.want {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}
