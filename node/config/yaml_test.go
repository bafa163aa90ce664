package config

import (
	"encoding/binary"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/bucket-relay/bucket-relay/spool"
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

// Notepad and PowerShell use these encodings, and end lines with CR LF.
func TestLoadDecodesFilesWithAByteOrderMark(t *testing.T) {
	const text = "name: n1\r\n# \u00e4 \U0001f600\r\nuploaders:\r\n  - spool: out\r\n    filter: \u00fc\u00a0\U0001f600\r\n"
	encodeUTF16 := func(order binary.AppendByteOrder) string {
		out := []byte{}
		for _, u := range utf16.Encode([]rune("\ufeff" + text)) {
			out = order.AppendUint16(out, u)
		}
		return string(out)
	}
	little := encodeUTF16(binary.LittleEndian)
	for name, file := range map[string]string{
		"UTF-8": text, "UTF-8 with BOM": "\ufeff" + text,
		"UTF-16LE": little, "UTF-16BE": encodeUTF16(binary.BigEndian),
	} {
		if got := string(spool.DecodeBOM([]byte(file))); got != text {
			t.Errorf("%s: got %q", name, got)
		}
		dir := configDir(t)
		mustWrite(t, filepath.Join(dir, "c.yaml"), file)
		_, err := Load(filepath.Join(dir, "c.yaml"), noEnv, Overrides{})
		if got := problemLines(t, dir, err); len(got) != 1 || !strings.HasPrefix(got[0], "DIR/c.yaml:4:5: nexthop is missing") {
			t.Errorf("%s: %q, want only the missing nexthop", name, got)
		}
	}
	for name, file := range map[string]string{
		"truncated code unit": little[:len(little)-1], "lone surrogate": "\xff\xfe\x3d\xd8", "lone surrogate before text": "\xff\xfe\x3d\xd8a\x00",
		"no BOM": little[2:], "UTF-32LE": "\xff\xfe\x00\x00#\x00\x00\x00", "UTF-32BE": "\x00\x00\xfe\xff\x00\x00\x00#",
	} {
		dir := configDir(t)
		_, err := loadText(t, dir, file)
		if got := problemLines(t, dir, err); len(got) != 1 || !strings.Contains(got[0], "save the file as UTF-8") {
			t.Errorf("%s: %q", name, got)
		}
	}
}
