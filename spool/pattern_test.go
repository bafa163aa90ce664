package spool

import (
	"strings"
	"testing"
)

func TestPatternMatches(t *testing.T) {
	for _, c := range []struct {
		pattern, name string
		want          bool
	}{
		{"", "a/b", true}, {"*.csv", "a.csv", true}, {"*.csv", "a.csv.gz", false}, {"*.csv", "eu/a.csv", true},
		{"eu/*", "eu/a.csv", true}, {"eu/*", "us/a.csv", false}, {"eu/*", "eu/x/a.csv", false},
		{"a?", "aü", true}, {"[!a]", "a", false}, {"[!a]", "b", true}, {`\[!a]`, "[!a]", true}, {"a[1]", "a[1]", true},
		{"*.{csv,txt}", "eu/a.txt", true}, {"*.{csv,txt}", "a.pdf", false}, {"{eu/*,*.txt}", "us/a.txt", true}, {"a{,.{gz,xz}}", "a.xz", true},
		{"{id}*", "{id}.csv", true}, {`\{a,b}*`, "{a,b}.csv", true}, {"[{]a,b}*", "{a,b}.csv", true}, {"{a,b}", "{a,b}", true}, {"{a,{b}}", "{b}", true},
	} {
		p, err := ParsePattern(c.pattern)
		if err != nil || p.Matches(c.name) != c.want || c.want && !strings.Contains(c.name, p.Literal()) {
			t.Errorf("%q on %q: want %t (%v)", c.pattern, c.name, c.want, err)
		}
	}
	for text, want := range map[string]string{"a*[": "unclosed [", `a\`: "at its end", strings.Repeat("*", 2000): "longer than", strings.Repeat("{a,b}", 99): "combinations"} {
		if _, err := ParsePattern(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.20q: got %v, want %q", text, err, want)
		}
	}
}

func TestListIsNoPattern(t *testing.T) {
	for text, want := range map[string]string{
		"*.csv,*.txt": "{*.csv,*.txt}", "*.csv, *.txt": "{*.csv,*.txt}", "*.csv;a*": "{*.csv,a*}", "a.csv|b.csv": "{a.csv,b.csv}", "*.csv *.txt": "{*.csv,*.txt}",
		"*.csv": "", "*.{csv,txt}": "", "{*.csv,*.txt}": "", `*.csv\,*.txt`: "", "a*[,;]*.csv": "", "Smith, J*.pdf": "", "*,*.csv": "", "order* *.csv": "",
	} {
		if err := CheckNoList(text); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), "'"+want+"'") {
			t.Errorf("%s: got %v, want the advice %q", text, err, want)
		}
	}
}
