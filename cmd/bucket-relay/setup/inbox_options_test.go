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
		"prices=/a,b":           "prices=/a,b []",
		"prices=/a,b,replace":   "prices=/a,b [replace]",
		"prices=/a,replace/":    "prices=/a,replace/ []",
		"prices,replace=/a":     "put the options after the directory",
		"prices,alarms":         "repeat --collect",
		"prices,alarms,replace": "repeat --collect",
		"*,replace":             "needs the name of one cluster",
	} {
		rest, options, err := CutInboxOptions(value, []string{"replace"})
		if got := fmt.Sprint(rest, " ", options, " ", err); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", value, got, want)
		}
	}
}
