package systemtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// repoFile returns the content of a file of the repository.
func repoFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repoRoot, path))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// projectVersion returns the version in the repository's version file.
func projectVersion(t *testing.T) string {
	t.Helper()
	return strings.TrimSpace(repoFile(t, "cmd/bucket-relay/VERSION"))
}

// The tests of `sites` check the version that a site reports, and .ci/packages checks the packages.
func TestVersionsAgree(t *testing.T) {
	t.Parallel()
	version := projectVersion(t)
	if !regexp.MustCompile(`^\d+\.\d+\.\d+$`).MatchString(version) {
		t.Fatalf("version %q must have three numbers, which deb, rpm and image tags all accept", version)
	}
	t.Run("program", func(t *testing.T) { // built without the Makefile and without git
		out, err := exec.Command(relayBinary(t), "version").CombinedOutput()
		if err != nil || !strings.HasPrefix(string(out), "bucket-relay "+version+" (") {
			t.Errorf("got %q, %v; want version %s", out, err, version)
		}
	})
	t.Run("image", func(t *testing.T) {
		tier.Full(t)
		if _, err := exec.LookPath("make"); err != nil {
			t.Skip(err)
		}
		out, err := exec.Command("make", "--dry-run", "-C", repoRoot, "image").CombinedOutput()
		for _, want := range []string{"--tag bucket-relay:" + version + " ", "image.version=" + version + " "} {
			if err != nil || !strings.Contains(string(out), want) {
				t.Errorf("make image does not use %q: %v\n%s", want, err, out)
			}
		}
	})
	t.Run("changelog", func(t *testing.T) {
		headings := regexp.MustCompile(`(?m)^## (.*?)\r?$`).FindAllStringSubmatch(repoFile(t, "CHANGELOG.md"), -1)
		if len(headings) == 0 || !strings.HasPrefix(headings[0][1], version+" (") {
			t.Fatalf("the changelog does not start with version %s: %q", version, headings)
		}
		dated := regexp.MustCompile(`^\d+\.\d+\.\d+ \(\d{4}-\d\d-\d\d\)$`)
		for _, h := range headings {
			if !dated.MatchString(h[1]) && h[1] != version+" (not released yet)" {
				t.Errorf("heading %q is not a version with a date", h[1])
			}
		}
	})
}
