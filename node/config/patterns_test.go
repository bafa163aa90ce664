package config

import (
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
		"ignore=~*":         `no file is sent; replace it with exclude: "~*"`,
		"ignore=tmp*":       "exclude=tmp*,no-ignore",
		"ignore=~$*":        `exclude: "~$*"`,
		"ignore=tmp*|bak*":  `exclude: "{tmp*,bak*}"`,
		"ignore=*.bak":      `exclude: "*.bak"`,
		"ignore=.*":         "matches every name",
		"ignore=a|":         "matches every name",
		"filter=.":          "has no effect",
		"filter=run-*.csv":  `match: "run-*.csv"`,
		"filter=run-??.csv": `match: "run-??.csv"`,
		`match=\.csv$`:      "or use filter",
		"exclude=*":         "no file is sent",
		"exclude=/cache":    "matches nothing",
		"exclude=**/cache":  "not supported",
		"exclude=[":         "unclosed",
		"match=eu/":         `write "eu/*"`,
		"match=eu/*":        "turn on subdirectories",
		"match=*.a,*.b":     "in braces",
		`match="*.a,*.b"`:   "looks like a list",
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
	} {
		if got := patternFindings(options); got != "" {
			t.Errorf("%s: %s", options, got)
		}
	}
}
