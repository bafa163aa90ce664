package intake

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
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
		{"#recycle/order.tmp", `\.tmp$`, true}, {"lost+found/a", ".", true},
	} {
		var x Exclusions
		if c.final != "" {
			x.Final = regexp.MustCompile(c.final)
		}
		if why := x.ReasonFor(c.name, false); (why == SystemEntry) != c.isLeftOut {
			t.Errorf("%+v: got %q", c, why.Text)
		}
	}
}

func TestExcludedDirectoryCountsOnce(t *testing.T) {
	for _, cfg := range []Config{{}, {Subdirectories: true}, {Ordered: true}} {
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
	p, err := spool.ParsePattern(text)
	if err != nil {
		t.Fatal(err)
	}
	return spool.Patterns{p}
}

func TestMatchAndExclude(t *testing.T) {
	x := Exclusions{Match: patterns(t, "{*.csv,cache}"), Exclude: patterns(t, "{~*,cache/,eu/old/,tmp*}")}
	for name, want := range map[string]Reason{
		"a.csv": {}, "d/a.csv": {}, "html.csv": {}, "cache": {}, "us/eu/old/a.csv": {},
		"a.csv.part": {}, ".a.csv.X1b2": {}, // a flush waits for them
		"a.txt": Unmatched, "a.txt.part": Unmatched, "a.csv.done": Unmatched,
		"~a.csv": Excluded, "d/cache/a.csv": Excluded, "eu/old/a.csv": Excluded, "tmp1/a.csv": Excluded,
	} {
		if got := x.ReasonFor(name, false); got != want {
			t.Errorf("%s: got %q, want %q", name, got.Text, want.Text)
		}
	}
	x.HasDoneFiles = true
	if x.Excludes("a.csv.done", false) || !x.Excludes("a.txt.done", false) {
		t.Error("a .done file does not follow its file")
	}
}

func TestFileThatIsRenamedToATemporaryNameMustMatch(t *testing.T) {
	f, _ := newFinder(t, Config{Ready: Rename, Exclusions: Exclusions{Match: patterns(t, "*.csv")}}, "a.csv.part")
	f.events.add("a.csv.part", true)
	if found := find(t, f); len(found) > 0 {
		t.Errorf("found %q", found)
	}
}
