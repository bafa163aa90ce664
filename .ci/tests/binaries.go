package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
)

// buildBinaries builds the programs that tests in several packages and passes start. It returns the
// environment variables that name them.
func (r *runner) buildBinaries(ctx context.Context) (env []string, err error) {
	const command = "./cmd/bucket-relay"
	if _, err := os.Stat(filepath.Join(r.root, command)); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, b := range []struct{ variable, name, tags string }{
		{"BUCKET_RELAY_BINARY", "bucket-relay", ""},
		{"BUCKET_RELAY_CRASHING_BINARY", "bucket-relay-crashing", "crashpoints"},
	} {
		if os.Getenv(b.variable) != "" {
			continue
		}
		if runtime.GOOS == "windows" {
			b.name += ".exe"
		}
		file, err := filepath.Abs(filepath.Join(r.dir, b.name))
		if err != nil {
			return nil, err
		}
		if err := r.build(ctx, file, command, b.tags); err != nil {
			return nil, err
		}
		env = append(env, b.variable+"="+file)
	}
	return env, nil
}

// build brings a binary up to date. An unchanged binary keeps its modification time, on which the cached
// results of go test depend.
func (r *runner) build(ctx context.Context, file, command, tags string) error {
	before, statErr := os.Stat(file)
	old, _ := os.ReadFile(file) // empty if the file is missing
	// Version stamping needs git, and fails in a work tree that belongs to another user.
	out, err := r.goCommand(ctx, "build", "-buildvcs=false", "-ldflags=-s -w", "-tags", tags, "-o", file, command).CombinedOutput()
	if err != nil {
		return fmt.Errorf("build %s: %w\n%s", command, err, out)
	}
	built, err := os.ReadFile(file)
	if err != nil || statErr != nil || !bytes.Equal(old, built) {
		return err
	}
	return os.Chtimes(file, before.ModTime(), before.ModTime())
}
