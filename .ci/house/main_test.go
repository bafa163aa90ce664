package main

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestCheckRejectsAnEighthTopLevelDirectory(t *testing.T) {
	for _, file := range []string{"util/a.go", "util/deep/a.go", "util/notes.md"} {
		tree := fstest.MapFS{file: {Data: []byte("package util")}, "README.md": {}}
		for dir := range strings.FieldsSeq("cmd deploy fsm httpapi membership node spool .ci bin dist") {
			tree[dir+"/util/file"] = &fstest.MapFile{}
		}
		got, err := check(tree)
		if err != nil || len(got) != 1 || !strings.Contains(got[0], `"util" is not a known top-level directory`) {
			t.Errorf("%s: got %q, %v; want one finding for util", file, got, err)
		}
	}
}
