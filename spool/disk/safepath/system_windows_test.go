package safepath

import (
	"errors"
	"io/fs"
	"path/filepath"
	"testing"
)

// Wine has no junctions, so this test covers only the form of the result.
func TestFinalPathIsAnOrdinaryPath(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if got, err := finalPath(dir); err != nil || got != dir {
		t.Errorf("got %q, %v; want %q", got, err, dir)
	}
	if _, err := finalPath(filepath.Join(dir, "missing")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing directory: got %v", err)
	}
}
