package routing

import (
	"regexp"
	"testing"
)

func TestTempDir(t *testing.T) {
	csv, final := regexp.MustCompile(`\.csv$`), regexp.MustCompile(`\.part$|^keep\.tmp/`)
	for name, want := range map[string]string{
		"a.csv":                    "",
		"batch/a.csv":              "",
		"batch.tmp/a.csv":          "batch.tmp",
		"batch.TMP/sub/a.csv":      "batch.TMP",
		"job/_temporary/0/a.csv":   "job/_temporary",
		"not_temporary/a.csv":      "",
		"batch.tmp/filtered.txt":   "",
		"spare.part/a.csv":         "",
		"keep.tmp/a.csv":           "",
		"spare.part/new.tmp/a.csv": "spare.part/new.tmp",
	} {
		if got := TempDir(name, csv, final); got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}
