package main

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestCheckRejectsLongLinesOfProse(t *testing.T) {
	for page, want := range map[string]int{
		"FULL":                                  0,
		"FULL.":                                 1,
		"| FULL |":                              0,
		"```console\nFULL.\n```\nFULL.":         1,
		"<!-- a -->\nFULL.\n<!-- /a -->\nFULL.": 1,
		"<!-- a remark -->\nFULL.":              1,
	} {
		text := strings.ReplaceAll(page, "FULL", strings.Repeat("é", maxColumns))
		if got, err := check(fstest.MapFS{"README.md": {Data: []byte(text)}}); err != nil || len(got) != want {
			t.Errorf("%q: got %q, %v; want %d findings", page, got, err, want)
		}
	}
}
