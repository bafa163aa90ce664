package intake

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"testing"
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
