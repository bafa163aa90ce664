package config

import (
	"path/filepath"
	"strings"
	"testing"
)

// patternFindings returns the first error or warning about the options of an outbox, or "".
func patternFindings(text string) string {
	words, err := SplitOptions(text)
	if err != nil {
		return err.Error()
	}
	options, err := SendSchema().Parse(words)
	if err != nil {
		return err.Error()
	}
	c := Config{Uploaders: []Uploader{options.Uploader()}}
	ps := c.OptionWarnings()
	c.Uploaders[0].checkMatch(c.checker(&ps, "uploaders[0]"))
	if len(ps) == 0 {
		return ""
	}
	return ps[0].ForOptions()
}

func TestMistakenPatternsAreExplained(t *testing.T) {
	for options, want := range map[string]string{
		"ignore=~*":                    `no file is sent; replace it with exclude: "~*"`,
		"ignore=tmp*":                  "exclude=tmp*,no-ignore",
		"ignore=~$*":                   `exclude: "~$*"`,
		"ignore=tmp*|bak*":             `exclude: "{tmp*,bak*}"`,
		"ignore=*.bak":                 `exclude: "*.bak"`,
		"ignore=.*":                    "matches every name",
		"ignore=a|":                    "matches every name",
		"filter=.":                     "has no effect",
		"filter=run-*.csv":             `match: "run-*.csv"`,
		"filter=run-??.csv":            `match: "run-??.csv"`,
		`match=\.csv$`:                 "or use filter",
		"exclude=*":                    "no file is sent",
		"exclude=./cache":              "matches nothing",
		"exclude=/":                    "matches nothing",
		"exclude=/[[:digit:][:word:]]": "unknown character class",
		"exclude=[":                    "unclosed",
		"match=eu/":                    "turn on subdirectories",
		"match=eu/*":                   "turn on subdirectories",
		"match=*.a,*.b":                "in braces",
		`match="*.a,*.b"`:              "looks like a list",
	} {
		if got := patternFindings(options); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", options, got, want)
		}
	}
}

func TestSensiblePatternsCauseNoWarning(t *testing.T) {
	for _, options := range []string{
		"ignore=^~", `ignore=\.bak$`, "ignore=tmp.*", "ignore=@eaDir/", "ignore=log|old", "filter=jpe?g", "filter=run[0-9]*",
		`filter=^0*\d+`, "filter=(ab)*c", "filter=^[^/]*$", "filter=.*csv",
		"match=*", "match=*.{csv,txt},match=a?,exclude=~$*,exclude=*/", "subdirectories,match=eu/*",
		"match=/a.csv,match=**/b[[:digit:]],exclude=/build,exclude=**/a/b", "subdirectories,match=logs/",
	} {
		if got := patternFindings(options); got != "" {
			t.Errorf("%s: %s", options, got)
		}
	}
}

func TestSelectionWarnings(t *testing.T) {
	dir := configDir(t)
	mustMkdir(t, filepath.Join(dir, "out", "logs"))
	mustWrite(t, filepath.Join(dir, "out", "logs", "a.CSV"), "")
	for settings, want := range map[string]string{
		"exclude: .aws/credentials":                `write "/.aws/credentials" to keep that, or "**/.aws/credentials"`,
		"exclude: '{*.o,eu/old/}'":                 `"**/eu/old/"`,
		"match: logs/*":                            `"**/logs/*"`,
		"exclude: '!keep'":                         "does not negate",
		"match: '*.csv'":                           `selects none of the files in ` + filepath.Join(dir, "out") + `, such as "logs/a.CSV"`,
		"match: logs":                              "selects none",
		"match: ['*.csv', logs/]":                  "",
		"match: a, exclude: '*.CSV'":               "",
		`exclude: [/a/b, '**/a/b', cache/, '\!a']`: "",
	} {
		c := mustLoad(t, dir, "network: { static: static.yaml }\nuploaders: [ { spool: out, subdirectories: true, nexthop: '\"c1\"', "+settings+" } ]")
		got := ""
		for _, p := range c.SelectionWarnings() {
			got += p.ForOptions()
		}
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got %q, want %q", settings, got, want)
		}
		if inStatus := c.OptionWarnings(); len(inStatus) > 0 {
			t.Errorf("%s: a node would report %v", settings, inStatus)
		}
	}
}
