package spool

import (
	"errors"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestCheckTreePath(t *testing.T) {
	deepest := strings.Repeat("d/", MaxDepth)
	for _, path := range []string{"a", ".a", "..a", ".git/refs/", "a/.zarray", ".relayrc", ".copyright", ".new", "relay", deepest} {
		if err := CheckTreePath(path); err != nil {
			t.Errorf("%q: %v", path, err)
		}
	}
	for _, path := range []string{"", "/", "/a", "a//", ".", "./", "..", "../", "a/../b", "a/.", ".a\n", ".\xff", deepest + "d/"} {
		if err := CheckTreePath(path); !errors.Is(err, ErrName) {
			t.Errorf("%q: %v, want ErrName", path, err)
		}
	}
}

func TestEveryEndingOfAReservedPrefixIsReserved(t *testing.T) {
	for _, prefix := range reservedPrefixes {
		for _, start := range []string{prefix, strings.ToUpper(prefix), "\u200d" + prefix, prefix[:2] + "\u00ad" + prefix[2:]} {
			for _, ending := range []string{"", "x", ".", " ", " . ", "\ufeff", ":stream", "::$DATA"} {
				name := start + ending
				for _, path := range []string{name, name + "/", name + "/x", "a/" + name, `a\` + name} {
					if !IsReserved(path) {
						t.Errorf("%q is not reserved", path)
					}
				}
			}
		}
	}
}

// Version 0.8.0 queued such files. They must stay visible, so that they are delivered or become dead letters.
func TestQueuedFileWithAReservedNameIsRecognized(t *testing.T) {
	const path = ".new./x"
	if _, _, got, ok := CutFileName(ID{Epoch: 1, Seq: 1}.FileName(path)); !ok || got != path {
		t.Errorf("got %q, %t", got, ok)
	}
}

func TestFlatNameEncodesTreePaths(t *testing.T) {
	if got := FlatName(".git/100%/"); got != "...git%2F100%25%2F" {
		t.Errorf("got %s", got)
	}
	rapid.Check(t, func(t *rapid.T) {
		path := rapid.StringMatching(`([a%./]|%2F|%25){1,8}`).Draw(t, "path")
		flat := FlatName(path)
		got, ok := CutFlatName(flat)
		if CheckTreePath(path) == nil && (!ok || got != path || strings.Contains(flat, "/")) {
			t.Fatalf("%q is encoded as %q, which decodes to %q, %t", path, flat, got, ok)
		}
	})
}
