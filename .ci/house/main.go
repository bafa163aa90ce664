// Command house checks the rules of this project that general linters do not know: which top-level
// directories exist, which package may import which, which calls are forbidden where, how much a condition or a
// line may hold, and who may take a mutex. It reads the files below the working directory, prints one
// line per violation, and exits with 1 if there are any.
package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

var (
	// topLevel lists all directories in the root of the repository, except hidden ones.
	topLevel = []string{"cmd", "deploy", "fsm", "httpapi", "membership", "node", "spool"}
	// buildOutput lists the directories of .gitignore.
	buildOutput = []string{"bin", "build", "dist"}
	// textChecks has the check for each file name extension other than Go's.
	textChecks = map[string]func(path string, src []byte) []string{".js": checkScript, ".md": checkProse}
)

func main() {
	findings, err := check(os.DirFS("."))
	for _, f := range findings {
		fmt.Println(f)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "house:", err)
	}
	if err != nil || len(findings) > 0 {
		os.Exit(1)
	}
}

// check reads every Go, JavaScript and Markdown file of the tree and returns the violations in file order.
// It skips testdata and directories whose names begin with a dot.
func check(tree fs.FS) ([]string, error) {
	var findings []string
	err := fs.WalkDir(tree, ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		base := filepath.Base(path)
		if d.IsDir() && isSkipped(path) {
			return fs.SkipDir
		}
		if d.IsDir() && path != "." && path == base && !slices.Contains(topLevel, path) {
			if !slices.Contains(buildOutput, path) {
				findings = append(findings, fmt.Sprintf("%s: %q is not a known top-level directory; move it into one of {%s}",
					path, path, strings.Join(topLevel, ", ")))
			}
			return fs.SkipDir
		}
		checkText := textChecks[filepath.Ext(path)]
		isChecked := checkText != nil || strings.HasSuffix(path, ".go")
		if d.IsDir() || !isChecked {
			return nil
		}
		src, err := fs.ReadFile(tree, path)
		if err != nil {
			return err
		}
		if checkText != nil {
			findings = append(findings, checkText(path, src)...)
			return nil
		}
		found, err := checkFile(path, src)
		findings = append(findings, found...)
		return err
	})
	return findings, err
}

// isSkipped reports whether a directory is hidden or holds test data.
func isSkipped(dir string) bool {
	base := filepath.Base(dir)
	return dir != "." && (strings.HasPrefix(base, ".") || base == "testdata")
}
