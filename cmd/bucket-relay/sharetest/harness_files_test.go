//go:build shares && linux

package sharetest

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"testing"
)

// files maps relative paths to contents.
type files map[string]string

// newDir creates a directory of alice. The guest's disk is discarded, so nothing removes the directory.
func newDir(t *testing.T, parent string) string {
	t.Helper()
	dir, err := os.MkdirTemp(parent, "t")
	must(t, err)
	must(t, errors.Join(os.Chown(dir, alice, alice), os.Chmod(dir, 0o755)))
	return dir
}

// put writes files in place, and gives them to alice.
func put(t *testing.T, dir string, content files) {
	t.Helper()
	for name, text := range content {
		file := filepath.Join(dir, name)
		must(t, os.MkdirAll(filepath.Dir(file), 0o777))
		f, err := os.Create(file)
		must(t, err)
		_, err = f.WriteString(text)
		must(t, errors.Join(err, f.Chown(alice, alice), f.Close()))
	}
}

// readFiles returns the files below a directory, except those in .relay.
func readFiles(dir string) (files, error) {
	found := files{}
	tree := os.DirFS(dir)
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if name == ".relay" {
			return fs.SkipDir
		}
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := fs.ReadFile(tree, name)
		found[name] = string(content)
		return err
	})
	return found, err
}

// awaitFiles waits until a directory has exactly these files.
func awaitFiles(t *testing.T, dir string, want files) {
	t.Helper()
	await(t, fmt.Sprintf("%.60q in %s", want, dir), func() (bool, string) {
		got, err := readFiles(dir)
		return err == nil && maps.Equal(got, want), fmt.Sprintf("%.60q, error %v", got, err)
	})
}

// awaitFile waits until a file exists, and returns its content.
func awaitFile(t *testing.T, file string) (content string) {
	t.Helper()
	await(t, file, func() (bool, string) {
		data, err := os.ReadFile(file)
		content = string(data)
		return err == nil, fmt.Sprint(err)
	})
	return content
}
