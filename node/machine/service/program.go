package service

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// installProgram copies the running program to a path, and reports whether that has changed the file. The copy gets the
// permissions of its directory. Windows cannot replace a program that runs, but can rename it.
func installProgram(path string) (isNew bool, _ error) {
	own, err := os.Executable()
	if err != nil {
		return false, err
	}
	program, err := os.ReadFile(own)
	if err != nil {
		return false, err
	}
	if installed, err := os.ReadFile(path); err == nil && bytes.Equal(installed, program) {
		return false, nil
	}
	dir := filepath.Dir(path)
	next := filepath.Join(dir, safepath.PartialName())
	previous := filepath.Join(dir, safepath.PartialName())
	if err := safepath.MkdirAll(dir, 0o755); err != nil {
		return false, err
	}
	if err := safepath.ReplaceFile(next, program, 0o755, -1, -1); err != nil {
		return false, err
	}
	if err := safepath.Rename(path, previous); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	if err := safepath.Rename(next, path); err != nil {
		return false, errors.Join(err, safepath.Rename(previous, path))
	}
	return true, safepath.SyncDir(dir)
}

// removeReplacedPrograms removes the files that installProgram has left beside a program.
func removeReplacedPrograms(path string) {
	entries, _ := os.ReadDir(filepath.Dir(path)) // the next installation tries again
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".") && strings.HasSuffix(e.Name(), safepath.PartialSuffix) {
			_ = safepath.Remove(filepath.Join(filepath.Dir(path), e.Name())) // it may still be running
		}
	}
}
