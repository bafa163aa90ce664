//go:build unix

package config

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
)

func withExcludeFile(path string) string {
	return `network: { static: static.yaml }
data_dir: data
uploaders:
  - { copy: out, nexthop: '"c1"', exclude_from: ` + path + ` }
  - { spool: out2, nexthop: '"c1"' }
`
}

func TestUnusableExcludeFileIsRejected(t *testing.T) {
	dir := configDir(t)
	mustWrite(t, filepath.Join(dir, "filter"), "a\nmerge b\n")
	mustWrite(t, filepath.Join(dir, "large"), strings.Repeat("#", maxExcludeFileBytes+1))
	mustWrite(t, filepath.Join(dir, "out2", "moved"), "a\n")
	if err := syscall.Mkfifo(filepath.Join(dir, "fifo"), 0o600); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		"missing": "no such file", "filter": "line 2 ", "large": "larger than", "fifo": "not a regular file", "in": "not a regular file",
		"out2/moved": "could be removed or replaced",
	} {
		if _, err := loadText(t, dir, withExcludeFile(path)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", path, err, want)
		}
	}
}

func TestExcludeFileIsNotReadThroughAnotherUsersLink(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has the rule for links")
	}
	dir := configDir(t)
	mustWrite(t, filepath.Join(dir, "private"), "a\n")
	if err := os.Symlink("../private", filepath.Join(dir, "out", "link")); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(filepath.Join(dir, "out"), 0o777); err != nil { // any user could have put the link there
		t.Fatal(err)
	}
	if _, err := loadText(t, dir, withExcludeFile("out/link")); !strings.Contains(fmt.Sprint(err), "exclude_from: cannot use") {
		t.Errorf("got %v", err)
	}
}

func TestExcludeFileAtStartAndReload(t *testing.T) {
	dir := configDir(t)
	file, excludes := filepath.Join(dir, "c.yaml"), filepath.Join(dir, "excludes")
	mustWrite(t, file, withExcludeFile("excludes"))
	started, err := LoadForStart(file, noEnv, Overrides{})
	if err != nil {
		t.Fatalf("a missing file stops the whole node: %v", err)
	}
	copied, other := started.Uploaders[0], started.Uploaders[1]
	if started.CheckDirectory(copied.Copy) == nil || copied.Selection().Sends("a") || started.CheckDirectory(other.Spool) != nil {
		t.Error("a missing file must stop its own directory, and no other")
	}
	reload := func(text string) Config {
		t.Helper()
		mustWrite(t, excludes, text)
		c, err := started.Again()
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	first, commented, changed := reload("a\n"), reload("# why\na\n"), reload("b\n")
	if first.CheckDirectory(copied.Copy) != nil || !first.Uploaders[0].SameButRules(commented.Uploaders[0]) {
		t.Error("the directory stays stopped, or a comment reopens it")
	}
	if first.Uploaders[0].SameButRules(changed.Uploaders[0]) || !strings.Contains(fmt.Sprint(SpoolDifferences(first, changed)), "exclude_from") {
		t.Errorf("a reload misses new rules: %v", SpoolDifferences(first, changed))
	}
	mustWrite(t, excludes, "[\n")
	if _, err := started.Again(); err == nil {
		t.Error("a reload accepts a damaged file")
	}
}

func TestCentreCannotNameAnExcludeFile(t *testing.T) {
	options := Options{OptionExcludeFrom: "/excludes", "rate": "1MB/s"}
	if err := CheckSendOptions(SendOptions{"sales": options}, false); !strings.Contains(fmt.Sprint(err), "the centre can set only") {
		t.Errorf("got %v", err)
	}
	if got := options.Central().After("sales"); got != "sales,rate=1MB/s" {
		t.Errorf("a site keeps these options of an invitation: %s", got)
	}
}
