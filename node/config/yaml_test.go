package config

import (
	"strings"
	"testing"
)

func TestNestingIsBoundedInEveryForm(t *testing.T) {
	staircase := func(step string) string {
		var b strings.Builder
		for i := range 300 {
			b.WriteString(strings.Repeat(" ", i) + step + "\n")
		}
		return b.String()
	}
	for name, text := range map[string]string{
		"lists on a line":           strings.Repeat("- ", 30_000) + "a",
		"lists within brackets":     "[" + strings.Repeat("- ", 30_000) + "a]",
		"brackets":                  strings.Repeat("[", 300),
		"braces":                    strings.Repeat("{a: ", 300),
		"brackets on several lines": strings.Repeat("a: [\n", 300),
		"keys":                      strings.Repeat("? ", 300) + "a",
		"tags":                      strings.Repeat("!a ", 300) + "a",
		"anchors":                   strings.Repeat("&a ", 300) + "a",
		"mappings":                  staircase("a:"),
		"lists":                     staircase("-"),
		"lists of mappings":         staircase("- a:"),
	} {
		r := newReader("c.yaml")
		if r.document([]byte(text)) != nil || !strings.Contains(r.problems.Error(), "more than 200 levels deep; reduce the nesting") {
			t.Errorf("%s: %v", name, r.problems)
		}
	}
}

func TestLongFilesPassTheNestingLimit(t *testing.T) {
	for name, text := range map[string]string{
		"rules":               "a:\n" + strings.Repeat("  - { match: '^\\[{', cluster: [a, b] } # [\n", 1000),
		"a list in one line":  "a: [" + strings.Repeat("{ b: c }, ", 1000) + "d]",
		"a mapping in a line": "a: {" + strings.Repeat("b: c, ", 1000) + "d: e}",
		"tests":               "a:\n" + strings.Repeat("- b: 1\n  c:\n  - d\n", 1000),
		"JSON in one line":    `{"a": [` + strings.Repeat(`{"match": "^abc", "cluster": "c"}, `, 5000) + "1]}",
		"a block scalar":      "a: |\n" + strings.Repeat("  - - - [[[\n", 1000),
	} {
		r := newReader("c.yaml")
		if r.document([]byte(text)) == nil || len(r.problems) > 0 {
			t.Errorf("%s: %v", name, r.problems)
		}
	}
}

func TestOversizedAndBinaryFilesAreRejected(t *testing.T) {
	for text, want := range map[string]string{
		strings.Repeat("---\na: 1\n", 300): "c.yaml:401:1: the file contains more than 200 YAML documents; keep only one document",
		strings.Repeat("a: 1\n", 900_000):  "c.yaml: is larger than 4194304 bytes; make the file smaller",
		"name: a\nhttp: \"\xff\"\n":        "c.yaml:2:1: the line contains invalid UTF-8 or a NUL byte; save the file as UTF-8 text",
		"name: \x00\n":                     "c.yaml:1:1: the line contains invalid UTF-8 or a NUL byte; save the file as UTF-8 text",
	} {
		r := newReader("c.yaml")
		if r.document([]byte(text)) != nil || r.problems.Error() != want {
			t.Errorf("%.20q: %v, want %s", text, r.problems, want)
		}
	}
}
