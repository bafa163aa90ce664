//go:build !windows

package service

import (
	"os"
	"path/filepath"
	"testing"
)

func TestUsersCanReadNeedsTheFileAndItsAncestors(t *testing.T) {
	dir, err := os.MkdirTemp("/tmp", "readers") // the parent of t.TempDir may be private
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	path := filepath.Join(dir, "token")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		dir, file os.FileMode
		want      bool
	}{{0o711, 0o644, true}, {0o755, 0o640, false}, {0o750, 0o644, false}} {
		if os.Chmod(dir, c.dir) != nil || os.Chmod(path, c.file) != nil {
			t.Fatal("cannot set the modes")
		}
		if got, err := UsersCanRead(path); err != nil || got != c.want {
			t.Errorf("modes %o and %o: got %v, %v", c.dir, c.file, got, err)
		}
	}
}
