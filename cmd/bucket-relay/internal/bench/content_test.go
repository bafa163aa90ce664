//go:build !windows

package bench

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestCheckFindsEveryDifference(t *testing.T) {
	c := content{seed: 1, files: 3, size: 1<<20 + 3}
	for name, corrupt := range map[string]func(file func(i int) string) error{
		"a changed byte": func(file func(int) string) error {
			f, err := os.OpenFile(file(1), os.O_WRONLY, 0)
			if err != nil {
				return err
			}
			_, err = f.WriteAt([]byte("spoilt"), 1<<20-3)
			return errors.Join(err, f.Close())
		},
		"a truncated file": func(file func(int) string) error { return os.Truncate(file(0), 1<<20) },
		"a byte too many":  func(file func(int) string) error { return os.Truncate(file(0), c.size+1) },
		"an empty file":    func(file func(int) string) error { return os.Truncate(file(0), 0) },
		"a missing file":   func(file func(int) string) error { return os.Remove(file(1)) },
		"a second copy":    func(file func(int) string) error { return os.Link(file(1), file(1)+"~1") },
		"another file's content": func(file func(int) string) error {
			return errors.Join(os.Rename(file(0), file(1)), os.Link(file(1), file(0)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "made")
			if err := c.create(t.Context(), dir); err != nil {
				t.Fatal(err)
			}
			mustWrite(t, filepath.Join(dir, ".hidden"), "ignored")
			if err := c.check(dir); err != nil {
				t.Fatalf("before: %v", err)
			}
			if err := corrupt(func(i int) string { return filepath.Join(dir, nameOf(i)) }); err != nil {
				t.Fatal(err)
			}
			if err := c.check(dir); !errors.Is(err, ErrContent) {
				t.Errorf("got %v", err)
			}
		})
	}
}
