package spool

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"pgregory.net/rapid"
)

func TestCheckName(t *testing.T) {
	good := []string{
		"a", "a.json", "A b", "ünïcode", "文件", "a..b", "a.", "-", "~", "'\"$`;|&", "%2e%2e%2f", "a\u00a0b",
		strings.Repeat("n", 255), strings.Repeat("注", 85), "a\u200eb", "a\u200fb", "a\u061cb", "con", "a:b", "\U0001F600",
	}
	for _, name := range good {
		if err := CheckName(name); err != nil {
			t.Errorf("%q: %v", name, err)
		}
	}
	bad := []string{
		"", ".", "..", ".a", ".relay", "../x", "a/b", "/a", "a/", "a\x00b", "a\nb", "a\tb", "\r", "a\x1bb", "a\x7f",
		"a\u0080b", "a\u009fb", "a\u2028b", "a\u2029b", "a\u202eb", "a\u2066b", "a\xff", "\xc3",
		"\xed\xa0\x80", strings.Repeat("n", 256), strings.Repeat("ü", 128),
	}
	for _, name := range bad {
		if err := CheckName(name); !errors.Is(err, ErrName) {
			t.Errorf("%q: %v, want ErrName", name, err)
		}
	}
	if err := CheckName(`a\b`); (err == nil) != (runtime.GOOS != "windows") {
		t.Errorf("backslash: %v", err)
	}
}

var longestPath = strings.Repeat(strings.Repeat("d", 254)+"/", 4) + "name"

func TestIsBasicName(t *testing.T) {
	for name, want := range map[string]bool{
		strings.Repeat("n", 200): true, strings.Repeat("n", 201): false, strings.Repeat("%", 200): true,
		"d/" + strings.Repeat("%", 99): true, "d/" + strings.Repeat("%", 100): false, "a\u200eb": false, "a\u200f/b": false,
	} {
		if got := IsBasicName(name); got != want {
			t.Errorf("IsBasicName(%q) = %t, want %t", name, got, want)
		}
	}
}

func TestCheckPath(t *testing.T) {
	deepest := strings.Repeat("d/", MaxDepth)
	for _, path := range []string{"a", "2026/12/18/a.json", "a b/ü/%", deepest + "x", longestPath, "d/" + strings.Repeat("%", 255)} {
		if err := CheckPath(path); err != nil {
			t.Errorf("%q: %v", path, err)
		}
	}
	for _, path := range []string{
		"", "/", "/a", "a/", "a//b", "../a", "a/../b", "a/.b", ".a/b", "a/\x00/b", "a\n/b", "a\u202e/b", deepest + "d/x",
		"d/" + strings.Repeat("n", 256), longestPath + "n",
	} {
		if err := CheckPath(path); !errors.Is(err, ErrName) {
			t.Errorf("%q: %v, want ErrName", path, err)
		}
	}
}

func TestNameErrorOmitsTheName(t *testing.T) {
	const hostile = "evil\nlog line"
	if err := CheckName(hostile); err == nil || strings.Contains(err.Error(), "evil") {
		t.Errorf("got %v, want an error that omits the name", err)
	}
}

// FuzzCheckName checks the properties that the spool relies on: an accepted name stays in its
// directory and is safe to log.
func FuzzCheckName(f *testing.F) {
	for _, name := range []string{"a.json", "..", "a/b", "a\u202e", "\xff", strings.Repeat("x", 201), ".relay", "a\x00"} {
		f.Add(name)
	}
	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, name string) {
		err := CheckName(name)
		if err != nil {
			if !errors.Is(err, ErrName) {
				t.Errorf("%q: %v is not ErrName", name, err)
			}
			return
		}
		if !filepath.IsLocal(name) || filepath.Base(name) != name || len(name) > MaxNameBytes || !utf8.ValidString(name) || name[0] == '.' {
			t.Errorf("%q was accepted", name)
		}
		if strings.ContainsFunc(name, func(r rune) bool {
			return unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) && !isDirectionMark(r)
		}) {
			t.Errorf("%q was accepted", name)
		}
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Errorf("cannot create a file named %q: %v", name, err)
			return
		}
		if err := os.Remove(path); err != nil {
			t.Error(err)
		}
	})
}

// The directories may use nearly the whole length limit. The stem still keeps one character.
func TestSuffixedNameNeverEmptiesTheStem(t *testing.T) {
	dir := strings.Repeat("d", 195)
	if got, want := SuffixedName(dir+"/ab", "123"), dir+"/a~123"; got != want {
		t.Errorf("got %s", got)
	}
}

func TestSuffixedNameIsValid(t *testing.T) {
	for _, c := range []struct{ name, want string }{
		{"a.json", "a~5.json"},
		{"a.tar.gz", "a~5.tar.gz"},
		{"a.b.customer.json", "a~5.b.customer.json"},
		{"2024.01.05.csv.zst", "2024.01.05~5.csv.zst"},
		{"a b.c d.json", "a b.c d~5.json"},
		{"a.7z.001", "a~5.7z.001"},
		{"a", "a~5"},
		{"a.", "a~5."},
		{strings.Repeat("n", 200), strings.Repeat("n", 198) + "~5"},
		{strings.Repeat("ü", 98) + ".txt", strings.Repeat("ü", 97) + "~5.txt"},
		{"a." + strings.Repeat("n", 198), "a." + strings.Repeat("n", 196) + "~5"},
		{strings.Repeat("注", 83) + ".txt", strings.Repeat("注", 83) + "~5.txt"},
		{strings.Repeat("n", 251) + ".txt", strings.Repeat("n", 249) + "~5.txt"},
		{longestPath, strings.TrimSuffix(longestPath, "me") + "~5"},
		{"d/" + strings.Repeat("%", 99), "d/" + strings.Repeat("%", 98) + "~5"},
		{"a.d/b.json", "a.d/b~5.json"},
		{"a.d/b", "a.d/b~5"},
		{"d/" + strings.Repeat("n", 198), "d/" + strings.Repeat("n", 196) + "~5"},
	} {
		got := SuffixedName(c.name, "5")
		if got != c.want || CheckPath(got) != nil {
			t.Errorf("%s: %q, want %q; %v", c.name, got, c.want, CheckPath(got))
		}
	}
}

func TestCheckTreePath(t *testing.T) {
	deepest := strings.Repeat("d/", MaxDepth)
	for _, path := range []string{"a", ".a", "..a", ".git/refs/", "a/.zarray", ".relayrc", ".copyright", ".new", "relay", deepest} {
		if err := CheckTreePath(path); err != nil {
			t.Errorf("%q: %v", path, err)
		}
	}
	for _, path := range []string{"", "/", "/a", "a//", ".", "./", "..", "../", "a/../b", "a/.", ".a\n", ".\xff", deepest + "d/"} {
		if err := CheckTreePath(path); !errors.Is(err, ErrName) {
			t.Errorf("%q: %v, want ErrName", path, err)
		}
	}
}

func TestEveryEndingOfAReservedPrefixIsReserved(t *testing.T) {
	for _, prefix := range reservedPrefixes {
		for _, start := range []string{prefix, strings.ToUpper(prefix), "\u200d" + prefix, prefix[:2] + "\u00ad" + prefix[2:]} {
			for _, ending := range []string{"", "x", ".", " ", " . ", "\ufeff", ":stream", "::$DATA"} {
				name := start + ending
				for _, path := range []string{name, name + "/", name + "/x", "a/" + name, `a\` + name} {
					if !IsReserved(path) {
						t.Errorf("%q is not reserved", path)
					}
				}
			}
		}
	}
}

// Version 0.8.0 queued such files. They must stay visible, so that they are delivered or become dead letters.
func TestQueuedFileWithAReservedNameIsRecognized(t *testing.T) {
	const path = ".new./x"
	if _, _, got, ok := CutFileName(ID{Epoch: 1, Seq: 1}.FileName(path)); !ok || got != path {
		t.Errorf("got %q, %t", got, ok)
	}
}

func TestFlatNameEncodesTreePaths(t *testing.T) {
	if got := FlatName(".git/100%/"); got != "...git%2F100%25%2F" {
		t.Errorf("got %s", got)
	}
	rapid.Check(t, func(t *rapid.T) {
		path := rapid.StringMatching(`([a%./]|%2F|%25){1,8}`).Draw(t, "path")
		flat := FlatName(path)
		got, ok := CutFlatName(flat)
		if CheckTreePath(path) == nil && (!ok || got != path || strings.Contains(flat, "/")) {
			t.Fatalf("%q is encoded as %q, which decodes to %q, %t", path, flat, got, ok)
		}
	})
}

func TestCheckWindowsPath(t *testing.T) {
	for _, name := range []string{"R&D.csv", "console", "nullable.txt", "com10", "com.txt", "a.nul", " leading", "100%.csv", "Größe/a b.c"} {
		if err := CheckWindowsPath(name); err != nil {
			t.Errorf("%q: %v", name, err)
		}
	}
	for _, name := range []string{
		"NUL", "nul.txt", "Aux.tar.gz", "con .txt", "COM1", "lpt².x", "conin$", "prn/a", "a/nul",
		"a?b", "log 12:30.csv", `back\slash`, "a<b", "a>b", `a"b`, "a|b", "a*", "dot.", "space ", "dir./a",
	} {
		if err := CheckWindowsPath(name); !errors.Is(err, ErrName) {
			t.Errorf("%q: %v", name, err)
		}
	}
}
