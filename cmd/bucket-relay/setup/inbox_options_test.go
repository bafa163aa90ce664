package setup

import (
	"fmt"
	"strings"
	"testing"
)

func TestCutInboxOptions(t *testing.T) {
	for value, want := range map[string]string{
		"prices":                "prices []",
		"replace":               "replace []",
		"prices,replace":        "prices [replace]",
		"prices=/a,b":           `"b" is not an option`,
		"prices=/a,b/,replace":  "prices=/a,b/ [replace]",
		"prices=/a,b,replace":   `"b" is not an option`,
		"prices=/a,replace,":    `"" is not an option`,
		"prices=/a, Replace":    "prices=/a [replace]",
		"prices=/a,BY_sender":   "prices=/a [by-sender]",
		"prices=/a,replace/":    "prices=/a,replace/ []",
		"prices,replace=/a":     "put the options after the directory",
		"prices,alarms":         "repeat --collect",
		"prices,alarms,replace": "repeat --collect",
		"*,replace":             "needs the name of one cluster",
	} {
		rest, options, err := CutInboxOptions(value, []string{"replace", "by-sender"})
		if got := fmt.Sprint(rest, " ", options, " ", err); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", value, got, want)
		}
	}
}
