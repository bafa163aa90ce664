// Command api checks that the stable Go API of the work tree is compatible with that of a commit. It prints
// one line per incompatible change, and exits with 1 if there are any. Run it in the root of the repository:
//
//	go run ./.ci/api $(.ci/released --commit)
//
// stable.go defines the stable API, and package apidiff decides what is compatible. The types come from the
// compiler's export data, which is in Go's build cache after .ci/released has built the release.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
)

func main() {
	if err := run(os.Stdout, ".", promises, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "api:", err)
		os.Exit(1)
	}
}

var errIncompatible = errors.New("the stable Go API has changed; restore it, or list an intended removal in stable.go")

func run(out io.Writer, root string, promises []promise, commits []string) error {
	if len(commits) == 0 {
		return errors.New("no commit given; run make api")
	}
	current, err := load(root, promises)
	if err != nil {
		return err
	}
	var result error
	for _, commit := range commits {
		released, err := loadCommit(root, commit, promises)
		if err != nil {
			return fmt.Errorf("release %.7s: %w", commit, err)
		}
		for i, p := range promises {
			for _, change := range p.violations(released[i], current[i]) {
				fmt.Fprintf(out, "since %.7s: %s: %s\n", commit, p.dir, change)
				result = errIncompatible
			}
		}
	}
	if result == nil {
		fmt.Fprintf(out, "api: compatible with %.7s\n", commits)
	}
	return result
}
