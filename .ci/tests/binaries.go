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

// binary is a build of bucket-relay that tests in several packages and passes start.
type binary struct {
	variable string // of the environment; it names the file for the tests
	name     string
	tags     string
}

// binariesOf returns the binaries that the tests of a pass start. The tag crashpoints compiles most packages a
// second time, so no quick test uses it.
func binariesOf(p pass) []binary {
	plain := binary{variable: "BUCKET_RELAY_BINARY", name: "bucket-relay"}
	if p == quickPass {
		return []binary{plain}
	}
	return []binary{plain, {variable: "BUCKET_RELAY_CRASHING_BINARY", name: "bucket-relay-crashing", tags: "crashpoints"}}
}

// buildBinaries builds the binaries of a pass. It returns the environment variables that name them.
func (r *runner) buildBinaries(ctx context.Context, p pass) (env []string, err error) {
	const command = "./cmd/bucket-relay"
	if _, err := os.Stat(filepath.Join(r.root, command)); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, b := range binariesOf(p) {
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
