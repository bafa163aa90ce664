package bucket

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var errDisk = errors.New("disk fails")

// mustOpen opens a Maker that is closed when the test ends.
func mustOpen(t *testing.T, cfg Config) *Maker {
	t.Helper()
	m, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	return m
}

func mustPut(t *testing.T, m *Maker, entries ...string) {
	t.Helper()
	for _, e := range entries {
		if err := m.Put([]byte(e)); err != nil {
			t.Fatalf("put %q: %v", e, err)
		}
	}
}

func mustClose(t *testing.T, m *Maker) {
	t.Helper()
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
}

// published returns the content of every file that a reader of dir sees, by name.
func published(t *testing.T, dir string) map[string]string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "[^.]*"))
	if err != nil {
		t.Fatal(err)
	}
	found := make(map[string]string)
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		found[filepath.Base(file)] = string(content)
	}
	return found
}

// checkPublished fails the test unless these files are in dir, and nothing is left in
// the stage of the empty prefix.
func checkPublished(t *testing.T, dir string, want map[string]string) {
	t.Helper()
	if got := published(t, dir); !maps.Equal(got, want) {
		t.Errorf("published %q, want %q", got, want)
	}
	checkStage(t, dir)
}

// checkStage fails the test unless the stage of the empty prefix contains only the lock and these
// files.
func checkStage(t *testing.T, dir string, want ...string) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, stateDir, "=", "*"))
	if err != nil {
		t.Fatal(err)
	}
	var left []string
	for _, name := range names {
		if base := filepath.Base(name); base != lockName {
			left = append(left, base)
		}
	}
	if !slices.Equal(left, want) {
		t.Errorf("left in the stage: %q, want %q", left, want)
	}
}

// checkOnce fails the test unless every acknowledged entry appears exactly once and no other entry
// appears twice.
func checkOnce(t *testing.T, dir string, acknowledged []string) {
	t.Helper()
	times := make(map[string]int)
	for _, content := range published(t, dir) {
		for entry := range strings.SplitSeq(content, "\n") {
			times[entry]++
		}
	}
	for _, e := range acknowledged {
		if times[e] != 1 {
			t.Errorf("%q was acknowledged and appears %d times", e, times[e])
		}
	}
	for e, n := range times {
		if n > 1 {
			t.Errorf("%q appears %d times", e, n)
		}
	}
}
