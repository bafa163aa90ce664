package intake

import (
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// The test fails if rsync is missing.
func TestPatternsAgreeWithRsync(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	var kept, all int
	for seed := range uint64(4) {
		g := generator{rand.New(rand.NewPCG(seed, 0))}
		top := disktest.MemDir(t)
		entries := g.tree(t, top, "", 3)
		compare := func(rules string, s Selection) {
			s.Subdirectories, s.Tree = true, true
			var got []string
			for _, e := range entries {
				if s.Judge(e).Decision == Send {
					got = append(got, e.Name)
				}
			}
			slices.Sort(got)
			if want := listWithRsync(t, top, rules); !slices.Equal(got, want) {
				t.Fatalf("seed %d, rules %q:\nonly we send %q\nonly rsync sends %q", seed, rules, without(got, want), without(want, got))
			}
			kept += len(got)
			all += len(entries)
		}
		for range 20 {
			text := g.excludeFile()
			rules, err := spool.ParseExcludeRules(text)
			if err != nil {
				t.Fatalf("%q: %v", text, err)
			}
			compare(text, Selection{ExcludeFrom: rules})
		}
		for range 8 {
			pattern := g.sharedPattern()
			compare(pattern, Selection{Exclude: patterns(t, pattern)})
		}
	}
	if kept < all/4 || kept > all*9/10 {
		t.Errorf("%d of %d entries are sent, so the rules test too little", kept, all)
	}
}

func without(all, others []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(name string) bool { return slices.Contains(others, name) })
}

// listWithRsync returns the sorted files and directories that rsync would send.
func listWithRsync(t *testing.T, top, rules string) (names []string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "rsync", "-rn8", "--out-format=%n", "--exclude-from=-", top+"/", filepath.Join(t.TempDir(), "copy"))
	cmd.Stdin = strings.NewReader(rules)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("rsync with the rules %q: %v", rules, err)
	}
	for line := range strings.Lines(string(out)) {
		if name := strings.TrimRight(line, "/\n"); name != "." && !strings.HasPrefix(name, "created directory") {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// generator draws from few names, so that patterns often match.
type generator struct{ *rand.Rand }

var (
	entryNames = []string{"a", "b", "ab", "a1", "B2", ".a", "a.c", "b.c", "a b", "ü", "[a]", "a*", `a\b`, "!a", "-", "{a,b}"}
	// sharedGlobs mean the same to rsync and in the setting exclude.
	sharedGlobs = []string{"a", "b", "ab", ".a", "a b", "ü", "*", "a*", "*.c", "[ab]", "[a-c]*", "*[[:digit:]]", "[[:upper:][:punct:]]*", `a\*`, "a**", "**.c"}
	rsyncGlobs  = slices.Concat(sharedGlobs, []string{
		"?", "??", "**", "***", "a**c", "[!a]", "[^a-b]*", "[]a]*", "[a-]", "[c-a]", `\[a]`, `a\b`, `a\\*`, "!a", "{a,b}", "a?b", "a[+-9]b", "a[[:punct:]]*", "a ",
	})
)

func (g generator) pick(from ...string) string { return from[g.IntN(len(from))] }

func (g generator) tree(t *testing.T, top, prefix string, depth int) (entries []Entry) {
	for _, base := range entryNames {
		name := prefix + base
		switch n := g.IntN(16); {
		case n < 7:
			write(t, top, name)
			entries = append(entries, Entry{Name: name})
		case n < 10 && depth > 0:
			if err := os.Mkdir(filepath.Join(top, name), 0o700); err != nil {
				t.Fatal(err)
			}
			entries = append(entries, Entry{Name: name, Stat: disk.Stat{Mode: fs.ModeDir}})
			entries = append(entries, g.tree(t, top, name+"/", depth-1)...)
		}
	}
	return entries
}

func (g generator) path(globs []string) string {
	text := g.pick(globs...)
	for g.IntN(5) < 2 {
		text += "/" + g.pick(globs...)
	}
	return text + g.pick("", "", "", "/")
}

func (g generator) excludeFile() (text string) {
	for range 1 + g.IntN(6) {
		rule := g.pick("", "", "- ", "+ ") + g.pick("", "", "/", "**/") + g.path(rsyncGlobs)
		text += g.pick(rule, rule, rule, rule, rule, rule, rule, "#"+rule, ";"+rule, "", "!") + g.pick("\n", "\r\n")
	}
	return text
}

func (g generator) sharedPattern() string { return g.pick("/", "**/") + g.path(sharedGlobs) }
