package main

import (
	"fmt"
	"testing"
	"testing/fstest"
)

// fileWithMethods returns a file that declares the methods m<from> to m<to> on a receiver.
func fileWithMethods(receiver string, from, to int) *fstest.MapFile {
	src := []byte("package node\nfunc plain() {}\n")
	for i := from; i <= to; i++ {
		src = fmt.Appendf(src, "func (%s) m%d() {}\n", receiver, i)
	}
	return &fstest.MapFile{Data: src}
}

func TestLargeTypesMustMatchTheirRecords(t *testing.T) {
	cases := map[string]struct {
		count, record int
		want          string // a part of the only finding; empty for none
	}{
		"at the limit":        {80, 0, ""},
		"above the limit":     {81, 0, "node.T: the type has 81 methods, and its limit is 80"},
		"as recorded":         {90, 90, ""},
		"a rise":              {91, 90, "its limit is 90"},
		"a fall":              {89, 90, "lower its record"},
		"a fall to the limit": {80, 90, "remove its record"},
		"a type that is gone": {0, 90, "remove its record"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			recorded := map[string]int{}
			if c.record > 0 {
				recorded["node.T"] = c.record
			}
			got, err := checkMethods(fstest.MapFS{"node/a.go": fileWithMethods("t *T", 1, c.count)}, recorded)
			if err != nil {
				t.Fatal(err)
			}
			wantFinding(t, got, c.want)
		})
	}
}

func TestMethodsCountOnceAndOnlyInTheSource(t *testing.T) {
	tree := fstest.MapFS{
		"node/a.go":          fileWithMethods("t *T[K]", 1, 50),
		"node/b_linux.go":    fileWithMethods("T[K]", 51, 85),
		"node/b_windows.go":  fileWithMethods("t *T[K]", 51, 86),
		"node/a_test.go":     fileWithMethods("t *T[K]", 87, 99),
		"node/testdata/a.go": fileWithMethods("t *T", 1, 99),
		"spool/a.go":         fileWithMethods("t *T[K, V]", 1, 81),
		"httpapi/a.go":       fileWithMethods("c *Client", 1, 200),
	}
	got, err := checkMethods(tree, map[string]int{"node.T": 86, "spool.T": 81})
	if err != nil || len(got) > 0 {
		t.Errorf("got %q, %v; want nothing", got, err)
	}
}
