package edit

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func mustEdit(t *testing.T, text string, edit func(*File) error) string {
	t.Helper()
	f, err := Parse(text)
	if err == nil {
		err = edit(f)
	}
	if err != nil {
		t.Errorf("%q: %v", text, err)
	}
	return f.String()
}

func checkEdits(t *testing.T, edit func(*File) error, cases [][2]string) {
	t.Helper()
	for _, c := range cases {
		if got := mustEdit(t, c[0], edit); got != c[1] {
			t.Errorf("%q:\n got %q\nwant %q", c[0], got, c[1])
		}
	}
}

func TestAppendKeepsAllOtherText(t *testing.T) {
	const entry = "  - a: 1\n    b: 2\n"
	checkEdits(t, func(f *File) error { return f.Append("l", Setting{"a", "1"}, Setting{"b", "2"}) }, [][2]string{
		{"", "l:\n" + entry},
		{"# only", "# only\nl:\n" + entry},
		{"---\nx:   'it''s' # c\n\n# end\n...\n", "---\nx:   'it''s' # c\nl:\n" + entry + "\n# end\n...\n"},
		{"l: # c\nx: 1\n", "l: # c\n" + entry + "x: 1\n"},
		{"l: [] # c\n", "l: # c\n" + entry},
		{"l: ~\n", "l:\n" + entry},
		{"x:\n", "x:\nl:\n" + entry},
		{"l:\n- a: |\n    p\n    # q\n\nx: 1\n", "l:\n- a: |\n    p\n    # q\n- a: 1\n  b: 2\n\nx: 1\n"},
		{`l: [ { ä: "\u00e4\"]" }, ] # ]` + "\n", `l: [ { ä: "\u00e4\"]" }, { a: 1, b: 2 }, ] # ]` + "\n"},
		{`{"x": 1}`, `{"x": 1, l: [ { a: 1, b: 2 } ]}` + "\n"},
		{"\ufeffx: 1\r\n", "\ufeffx: 1\r\nl:\r\n  - a: 1\r\n    b: 2\r\n"},
	})
}

func TestSetKeepsAllOtherText(t *testing.T) {
	checkEdits(t, func(f *File) error { return f.Set("l", 0, Setting{"a.b", "/new"}) }, [][2]string{
		{"l:\n  - x: 1 # c\n  # next\n  - x: 2\n", "l:\n  - x: 1 # c\n    a: { b: /new }\n  # next\n  - x: 2\n"},
		{"l:\n  - { x: [1] } # c\n", "l:\n  - { x: [1], a: { b: /new } } # c\n"},
		{"l:\n  - a: delete  # c\n", "l:\n  - a: { b: /new }  # c\n"},
		{"l:\n  - a: { b: '/o d', keep: 1d }\n", "l:\n  - a: { b: /new, keep: 1d }\n"},
		{"l:\n  - a:\n      b: # c\n        /old\n      keep: 1d\n", "l:\n  - a:\n      # c\n      b: /new\n      keep: 1d\n"},
	})
}

func TestRemoveKeepsAllOtherText(t *testing.T) {
	checkEdits(t, func(f *File) error { return f.Remove("l", 0) }, [][2]string{
		{"l:\n  # above\n  - a: 1 # c\n    b:\n      - 2\nx: 1\n", "l:\n  # above\n  # c\nx: 1\n"},
		{"l: [ { a: 1, b: 2 } ]\n", "l: [ ]\n"},
		{"l: [ { a: 1 }, { a: 2 } ]\n", "l: [ { a: 2 } ]\n"},
	})
	checkEdits(t, func(f *File) error { return f.Remove("l", 1) }, [][2]string{
		{"l:\n- a:\n  - 1\n-\n  a: 2\n- a: 3\n", "l:\n- a:\n  - 1\n- a: 3\n"},
		{"l: [ { a: 1 }, { a: 2 } ]\n", "l: [ { a: 1 } ]\n"},
	})
}

func TestEditThatChangesAnotherValueIsRejected(t *testing.T) {
	const text = "x: |+\n  keeps its blank lines\n\n\n"
	f, _ := Parse(text)
	if err := f.Append("l", Setting{"a", "1"}); err == nil || f.String() != text {
		t.Errorf("got %q, %v", f, err)
	}
}

func TestSamplesKeepEveryLine(t *testing.T) {
	for _, name := range []string{"client", "consumer", "gateway", "single", "static"} {
		raw, err := os.ReadFile(filepath.Join("../../../deploy", name+".yaml"))
		if err != nil {
			t.Fatal(err)
		}
		for _, list := range []string{"uploaders", "collectors"} {
			got := mustEdit(t, string(raw), func(f *File) error { return f.Append(list, Setting{"spool", "/new"}) })
			added := "  - spool: /new\n"
			if !strings.Contains(string(raw), "\n"+list+":") {
				added = list + ":\n" + added
			}
			if before, after, found := strings.Cut(got, added); !found || before+after != string(raw) {
				t.Errorf("%s, %s: got\n%s", name, list, got)
			}
		}
	}
}

func TestUpdateRemovesASettingAndKeepsAnEqualOne(t *testing.T) {
	for _, c := range []struct {
		before  string
		setting Setting
		after   string
	}{
		{"l:\n  - a: 1\n    b: 2 # why\n    c: 3\n", Setting{"b", ""}, "l:\n  - a: 1\n    # why\n    c: 3\n"},
		{"l:\n  - a: 1\n    b: 2\n", Setting{"a", ""}, "l:\n  - b: 2\n"},
		{"l:\n  - a: 1\n    b:\n      - x\n      - z\nm: 1\n", Setting{"b", ""}, "l:\n  - a: 1\nm: 1\n"},
		{"l: [ { a: 1, b: 2 } ]\n", Setting{"a", ""}, "l: [ { b: 2 } ]\n"},
		{"l: [ { a: 1, b: { c: 2, d: 3 } } ]\n", Setting{"b.d", ""}, "l: [ { a: 1, b: { c: 2 } } ]\n"},
		{"l: [ { a: 1, b: x } ]\n", Setting{"b.d", ""}, "l: [ { a: 1, b: x } ]\n"},
		{"l: [ { a: x } ]\n", Setting{"a", `"x"`}, "l: [ { a: x } ]\n"},
	} {
		f, err := Parse(c.before)
		if err != nil {
			t.Fatal(err)
		}
		changed, err := f.Update("l", -1, c.setting)
		if err != nil || f.String() != c.after || changed != (c.before != c.after) {
			t.Errorf("%q with %v: got %q, %v, %v", c.before, c.setting, f, changed, err)
		}
	}
}

func TestSetTextKeepsAllOtherText(t *testing.T) {
	checkEdits(t, func(f *File) error { return f.SetText([]string{"clusters", "7", "mode"}, "one") }, [][2]string{
		{"name: a # b\n", "name: a # b\nclusters: { \"7\": { mode: one } }\n"},
		{"clusters:\nname: a\n", "clusters: { \"7\": { mode: one } }\nname: a\n"},
		{"clusters:\n  x: {}\nname: a\n", "clusters:\n  x: {}\n  \"7\": { mode: one }\nname: a\n"},
		{"clusters:\n  '7':\n    mode: all # b\n", "clusters:\n  '7':\n    mode: one # b\n"},
		{"clusters: { '7': { failover_after: 5s } }\n", "clusters: { '7': { failover_after: 5s, mode: one } }\n"},
	})
}
