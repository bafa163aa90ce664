package config

import (
	"runtime"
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
		"rules":                "a:\n" + strings.Repeat("  - { match: '^\\[{', cluster: [a, b] } # [\n", 1000),
		"a list in one line":   "a: [" + strings.Repeat("{ b: c }, ", 1000) + "d]",
		"a mapping in a line":  "a: {" + strings.Repeat("b: c, ", 1000) + "d: e}",
		"tests":                "a:\n" + strings.Repeat("- b: 1\n  c:\n  - d\n", 1000),
		"JSON in one line":     `{"a": [` + strings.Repeat(`{"match": "^abc", "cluster": "c"}, `, 5000) + "1]}",
		"a quoted text":        "a: '" + strings.Repeat("[", 20_000) + "'",
		"a double-quoted text": `a: "` + strings.Repeat("[", 20_000) + `"`,
		"a comment":            "a: b # " + strings.Repeat("[", 20_000),
		"a long block scalar":  "a: |\n" + strings.Repeat("  [[[[[\n", 4000),
		"a block scalar":       "a: |\n" + strings.Repeat("  - - - [[[\n", 1000),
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

// The test is not parallel, because it counts the allocations of the whole process.
func TestDeepNestingIsRejectedBeforeItTakesMemory(t *testing.T) {
	const size, limit = maxFileBytes - 100, 32 << 20
	for name, text := range map[string]string{
		"brackets":         strings.Repeat("[", size),
		"braces":           strings.Repeat("{a: ", size/4),
		"lists":            strings.Repeat("- ", size/2),
		"documents":        strings.Repeat("---\n", size/4),
		"after settings":   strings.Repeat("a: b\n", 5000) + "c: " + strings.Repeat("[", size-30_000),
		"a very long name": strings.Repeat("a", 100_000) + ": [" + strings.Repeat("b,", 5000) + "]",
	} {
		var before, after runtime.MemStats
		r, data := newReader("c.yaml"), []byte(text)
		runtime.ReadMemStats(&before)
		body := r.document(data)
		runtime.ReadMemStats(&after)
		if used := after.TotalAlloc - before.TotalAlloc; body != nil || len(r.problems) != 1 || used > limit {
			t.Errorf("%s: allocated %d MiB; %v", name, used>>20, r.problems)
		}
	}
}
