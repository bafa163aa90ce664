package spool

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// selects reports whether a pattern matches a file, or a directory if the name ends with a slash.
func selects(t *testing.T, parse func(string) (Pattern, error), text, name string) bool {
	t.Helper()
	p, err := parse(text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	if dir, isDir := strings.CutSuffix(name, "/"); isDir {
		return Patterns{p}.MatchesDir(dir)
	}
	return Patterns{p}.Matches(name, "")
}

// checkPatterns takes a table that maps a pattern to names. The pattern must not match a name with a leading "-".
func checkPatterns(t *testing.T, parse func(string) (Pattern, error), table map[string]string) {
	t.Helper()
	for text, names := range table {
		for name := range strings.FieldsSeq(names) {
			name, isOther := strings.CutPrefix(name, "-")
			if selects(t, parse, text, name) == isOther {
				t.Errorf("%s matches %s: %t", text, name, isOther)
			}
		}
	}
}

func TestSelectorForms(t *testing.T) {
	checkPatterns(t, ParseSelector, map[string]string{
		"/build":                "build build/ -src/build -src/build/ -builds",
		"/build/":               "build/ build/a -build -src/build/a",
		"**/a/b":                "a/b x/y/a/b x/a/b/ -xa/b -a/b/c",
		"/a/**/*.c":             "a/1.c a/x/y/1.c -x/a/1.c -ab/1.c",
		"a/**":                  "a/1 a/x/1 a/x/ -a -a/ -x/a/1",
		"/a/**.c":               "a/1.c a/x/1.c -b/1.c",
		"run[[:digit:]].csv":    "run1.csv x/run2.csv -runx.csv -rund].csv",
		"[![:digit:][:upper:]]": "a ü -1 -A",
		"logs/":                 "logs/a x/logs/y/a -logs -xlogs/a",
		"eu/logs/":              "eu/logs/x/a -x/eu/logs/a",
		"{/a,*.b,c/}":           "a x/1.b x/c/1 -x/a",
		"/?":                    "ü -ab",
		"/a[+-9]b":              "a.b a0b -a/b",
	})
}

// Stored settings have these patterns, so their results must not change.
func TestReleasedPatternsKeepTheirMeaning(t *testing.T) {
	inSettings := map[string]string{
		".aws/credentials": ".aws/credentials -alice/.aws/credentials",
		"*/a":              "x/a -a -x/y/a",
		"eu/*":             "eu/a eu/x/ -eu/x/a -x/eu/a",
		"cache/":           "cache/ x/cache/ -cache",
		"eu/old/":          "eu/old/ -x/eu/old/",
		"!a":               "!a -a -b",
		"[:digit:]":        "d : -1",
		`\[[:digit:]]`:     "[d] -[1] -1",
		"[[:other:]]":      "o] -o",
		"a[1]":             "a1 a[1] a[1]/",
		"a?":               "aü -a",
		`\*\*`:             "** -ab",
	}
	checkPatterns(t, ParseSelector, inSettings)
	checkPatterns(t, ParsePattern, inSettings)
	checkPatterns(t, ParsePattern, map[string]string{ // of fetch, trace, history, resend and expect
		"**/a":        "x/a -a -x/y/a",
		"/a":          "/a -a",
		"logs/":       "-logs/a",
		"[[:digit:]]": "d] -1",
	})
}

func TestExcludeFileSyntax(t *testing.T) {
	rules, err := ParseExcludeRules("\ufeffdropped\n!\r\n# comment\r\n; comment\r\n\r\n+ keep.log\r\n- *.log\r\n- P x\rspace \n!a")
	if err != nil {
		t.Fatal(err)
	}
	again, err := ParseExcludeRules(rules.String())
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{
		"dropped": false, "# comment": false, "; comment": false, "keep.log": false, "space": false,
		"x/a.log": true, "P x": true, "space ": true, "!a": true,
	} {
		if rules.Excludes(name, false) != want || again.Excludes(name, false) != want {
			t.Errorf("%q: want excluded = %t", name, want)
		}
	}
	for _, file := range []string{"\ufeffa", "\ufeffa\n\xe4", "\xff\xfea\x00"} {
		if rules, err := ParseExcludeRules(file); err != nil || !rules.Excludes("a", false) {
			t.Errorf("%q: the first rule is not a: %v", file, err)
		}
	}
}

func TestExcludeFileRejectsARuleByItsLine(t *testing.T) {
	for _, rule := range []string{
		"merge secret", ": .secret", "-/ /secret", "-! secret", "P secret", "exclude secret", "- ", "/",
		"secret[", `secret*\`, "secret[[:word:]]", "s\x00e\x00", strings.Repeat("secret", 200),
	} {
		_, err := ParseExcludeRules("# first\r\n\r\n" + rule + "\r\n")
		if text := fmt.Sprint(err); !strings.HasPrefix(text, "line 3 ") || strings.Contains(text, "secret") {
			t.Errorf("%.20q: %v", rule, err)
		}
	}
}

func TestClassesAgreeWithRegexp(t *testing.T) {
	for name := range classRanges {
		class := regexp.MustCompile("[[:" + name + ":]]")
		for r := range rune(256) {
			if isInClass(name, r) != class.MatchString(string(r)) {
				t.Errorf("%s differs for %q", name, r)
			}
		}
	}
}

func TestWildcardsKeepOnlyTheirText(t *testing.T) {
	long := strings.Repeat("a?[bc]*", 100)
	const count = maxAlternatives
	allocations := testing.AllocsPerRun(1, func() {
		if _, err := ParseExcludeRules(strings.Repeat(long+"\n", count)); err != nil {
			t.Error(err)
		}
		if _, err := ParseSelector("/" + strings.Repeat("{a,b}", 8) + long); err != nil {
			t.Error(err)
		}
	})
	if allocations > 30*count {
		t.Errorf("%d rules and alternatives take %.0f allocations", count, allocations)
	}
}

// A matcher that backtracks would not finish.
func TestManyStarsTakeNoExponentialTime(t *testing.T) {
	flat, deep := strings.Repeat("a", 1000), strings.Repeat("a/", 500)
	checkPatterns(t, ParseSelector, map[string]string{
		strings.Repeat("*a**a", 200) + "[b]":  flat + "b -" + flat,
		strings.Repeat("/**/a", 200) + "/[b]": deep + "b -" + deep + "c",
	})
}

func BenchmarkExcludeRules(b *testing.B) {
	var text strings.Builder
	for i := range 100 {
		fmt.Fprintf(&text, "*.ext%d\n.config/app%d/Cache/\n", i, i)
	}
	rules, err := ParseExcludeRules(text.String())
	if err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		rules.Excludes("alice/projects/relay/spool/selection.go", false)
	}
}
