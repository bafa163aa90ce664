package nodetest

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// MustCopyDisk copies the directory of a stopped node to an empty directory, as an image of its disk would. It rewrites
// the paths in the node's JSON files, because a real image has the same paths on both machines.
func MustCopyDisk(t testing.TB, from, to string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(from), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		source := filepath.Join(from, name)
		target := filepath.Join(to, name)
		switch e.Type() {
		case fs.ModeDir:
			return os.MkdirAll(target, info.Mode().Perm())
		case fs.ModeSymlink:
			link, err := os.Readlink(source)
			if err != nil {
				return err
			}
			return os.Symlink(link, target)
		}
		content, err := os.ReadFile(source)
		if err != nil {
			return err
		}
		if filepath.Ext(name) == ".json" {
			content = bytes.ReplaceAll(content, []byte(from), []byte(to))
		}
		if err := os.WriteFile(target, content, info.Mode().Perm()); err != nil {
			return err
		}
		return os.Chtimes(target, info.ModTime(), info.ModTime())
	})
	if err != nil {
		t.Fatal(err)
	}
}
