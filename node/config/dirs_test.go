package config

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
)

// checkOneProblem loads a configuration and expects exactly one problem, which must contain want.
func checkOneProblem(t *testing.T, dir, text, want string) {
	t.Helper()
	_, err := loadText(t, dir, text)
	lines := problemLines(t, dir, err)
	if len(lines) != 1 || !strings.Contains(lines[0], want) {
		t.Errorf("got %d problems, want one with %q:\n%s", len(lines), want, strings.Join(lines, "\n"))
	}
}

// relayConfig returns a configuration with one outbox and one inbox.
func relayConfig(out, in, after string) string {
	return fmt.Sprintf("uploaders:\n  - { spool: %q, nexthop: '\"c1\"', after: %q }\n"+
		"collectors:\n  - { id: one, cluster: c1, port: 10100, spool: %q }\n", out, after, in)
}

func TestOutboxAndInboxCannotShareADirectory(t *testing.T) {
	dir := configDir(t)
	link := filepath.Join(dir, "link")
	if err := os.Symlink(filepath.Join(dir, "out"), link); err != nil {
		t.Skip("cannot create a symbolic link: ", err)
	}
	const want = "is also an outbox, so files would be relayed in an endless loop (line 2); use separate directories"
	for _, in := range []string{"out", "out/", "in/../out", link, "link/.", filepath.Join(dir, "link", "..", "out")} {
		t.Run(in, func(t *testing.T) { checkOneProblem(t, dir, relayConfig("out", in, "delete"), want) })
	}
}

func TestSharedDirectoryIsDetectedThroughALinkedParent(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("creating symbolic links needs a privilege")
	}
	dir := configDir(t)
	// The parent is a symbolic link, so the two paths differ although neither directory is a link.
	mustMkdir(t, filepath.Join(dir, "real", "box"))
	if err := os.Symlink(filepath.Join(dir, "real"), filepath.Join(dir, "alias")); err != nil {
		t.Fatal(err)
	}
	checkOneProblem(t, dir, relayConfig("real/box", "alias/box", "delete"), "is also an outbox")
}

func TestDirectoryInsideRelayDirIsRejected(t *testing.T) {
	dir := configDir(t)
	mustMkdir(t, filepath.Join(dir, "in", ".relay", "stage"))
	mustMkdir(t, filepath.Join(dir, "elsewhere", ".relay"))
	const want = "is inside a .relay directory, which is reserved for an outbox's or inbox's own state; use another directory"
	checkOneProblem(t, dir, relayConfig("in/.relay/stage", "in", "delete"), want)
	checkOneProblem(t, dir, relayConfig("elsewhere/.relay", "in", "delete"), want)
	checkOneProblem(t, dir, "data_dir: in/.relay/mine\n"+relayConfig("out", "in", "delete"), want)
}

// With subdirectories, an outbox would send the nested directory's files, and an inbox would let any sender write there.
func TestDirectoryInsideARecursiveSpoolIsRejected(t *testing.T) {
	dir := configDir(t)
	for _, sub := range []string{"out/sub/in", "in/sub/out"} {
		mustMkdir(t, filepath.Join(dir, sub))
	}
	text := func(out, outDeep, in, inDeep string) string {
		return fmt.Sprintf("uploaders: [ { spool: %s, subdirectories: %s, nexthop: '\"c1\"' } ]\n"+
			"collectors: [ { id: one, cluster: c1, port: 10100, spool: %s, subdirectories: %s } ]\n", out, outDeep, in, inDeep)
	}
	const want = ", which includes its subdirectories"
	checkOneProblem(t, dir, text("out", "true", "out/sub/in", "false"), want)
	checkOneProblem(t, dir, text("in/sub/out", "false", "in", "true"), want)
	checkOneProblem(t, dir, "data_dir: out/sub/data\n"+text("out", "true", "in", "false"), want)
	if runtime.GOOS == "linux" { // keep needs Linux
		mustMkdir(t, filepath.Join(dir, "sent", "in"))
		mustMkdir(t, filepath.Join(dir, "sent", "other"))
		const outbox = "{ spool: %s, subdirectories: true, nexthop: '\"c1\"', after: { archive: %s, keep: %s } }"
		checkOneProblem(t, dir, "uploaders: [ "+fmt.Sprintf(outbox, "out", "sent", "30d")+" ]\n"+
			"collectors: [ { id: one, cluster: c1, port: 10100, spool: sent/in } ]\n", want)
		checkOneProblem(t, dir, "uploaders: [ "+fmt.Sprintf(outbox, "out", "sent", "30d")+", "+fmt.Sprintf(outbox, "out2", "sent/other", "60d")+" ]\n", "set the same keep for both")
	}
	mustLoad(t, dir, text("out", "false", "out/sub/in", "true"))
	mustLoad(t, dir, text("in/sub/out", "true", "in", "false"))
}

func TestArchiveMustBeOutsideAllSpools(t *testing.T) {
	dir := configDir(t)
	for _, sub := range []string{"out/sent", "in/sent/deep"} {
		mustMkdir(t, filepath.Join(dir, sub))
	}
	for archive, want := range map[string]string{
		"out":          "is the outbox or is inside it (line 2)",
		"out/sent":     "is the outbox or is inside it (line 2)",
		"in":           "is the inbox or is inside it (line 4)",
		"in/sent/deep": "is the inbox or is inside it (line 4)",
		"sent/../out":  "is the outbox or is inside it (line 2)",
	} {
		t.Run(archive, func(t *testing.T) {
			checkOneProblem(t, dir, relayConfig("out", "in", "archive: "+archive), want+"; use a directory outside all outboxes and inboxes")
		})
	}
	c := mustLoad(t, dir, relayConfig("out", "in", "archive:"+filepath.Join(dir, "sent")))
	if want := filepath.Join(dir, "sent"); c.Uploaders[0].Archive != want {
		t.Errorf("Archive = %q, want %q", c.Uploaders[0].Archive, want)
	}
}

func TestAfterAcceptsStringAndMapping(t *testing.T) {
	dir := configDir(t)
	for _, after := range []string{`"archive: sent"`, `{ archive: sent }`, "\n      archive: sent"} {
		c := mustLoad(t, dir, "uploaders:\n  - spool: out\n    nexthop: '\"c1\"'\n    after: "+after+"\n")
		if want := filepath.Join(dir, "sent"); c.Uploaders[0].Archive != want {
			t.Errorf("after: %s: Archive = %q, want %q", after, c.Uploaders[0].Archive, want)
		}
	}
	c := mustLoad(t, dir, "uploaders:\n  - { spool: out, nexthop: '\"c1\"', after: delete }\n")
	if c.Uploaders[0].Archive != "" {
		t.Errorf("after: delete: Archive = %q", c.Uploaders[0].Archive)
	}
}

func TestOutboxesMayShareAnArchive(t *testing.T) {
	mustLoad(t, configDir(t), "uploaders:\n"+
		"  - { spool: out, nexthop: '\"c1\"', after: { archive: sent } }\n"+
		"  - { spool: out2, nexthop: '\"c1\"', after: { archive: sent } }\n")
}

func TestArchiveWithKeepNeedsADedicatedDirectory(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("keep needs Linux")
	}
	dir := configDir(t)
	mustMkdir(t, filepath.Join(dir, "data", "history"))
	after := func(text string) string { return strings.Replace(relayConfig("out", "in", "?"), `"?"`, text, 1) }
	c := mustLoad(t, dir, after("{ archive: sent, keep: 30d }"))
	if got := c.Uploaders[0].Keep; got != 30*24*time.Hour {
		t.Errorf("keep: %s", got)
	}
	for archive, want := range map[string]string{
		".":            "c.yaml is in the archive, and keep would delete it; use a dedicated directory for the archive",
		"out":          "is the outbox or is inside it",
		"in":           "is the inbox or is inside it",
		"data":         "is data_dir or is inside it",
		"data/history": "is data_dir or is inside it",
	} {
		t.Run(archive, func(t *testing.T) {
			checkOneProblem(t, dir, "data_dir: data\n"+after("{ archive: "+archive+", keep: 30d }"), want)
		})
	}
	mustMkdir(t, filepath.Join(dir, "another", ".relay"))
	checkOneProblem(t, dir, after("{ archive: another, keep: 30d }"), "it is an outbox or inbox, possibly of another node")
	mustLoad(t, dir, "data_dir: data\n"+after("{ archive: data/history }")) // allowed without keep
	checkOneProblem(t, dir, "uploaders:\n"+
		"  - { spool: out, nexthop: '\"c1\"', after: { archive: sent, keep: 30d } }\n"+
		"  - { spool: out2, nexthop: '\"c1\"', after: { archive: sent } }\n", "set the same keep for both")
	checkOneProblem(t, dir, after("{ archive: sent, keep: 59m }"), "keep 59m0s is too short; use at least 1h")
	checkOneProblem(t, dir, after("{ keep: 2h }"), "after.archive is missing")
}

func TestDataDirNeedNotExistAndIsNotCreated(t *testing.T) {
	dir := configDir(t)
	c := mustLoad(t, dir, "data_dir: new/data\n")
	if want := filepath.Join(dir, "new", "data"); c.DataDir != want {
		t.Errorf("DataDir = %q, want %q", c.DataDir, want)
	}
	if _, err := os.Stat(filepath.Join(dir, "new")); !os.IsNotExist(err) {
		t.Errorf("Load created the directory: %v", err)
	}
	checkOneProblem(t, dir, "data_dir: static.yaml\n", "is not a directory; use the path of a directory")
}

// The checks compare every pair of directories, but must stat each directory only once. Every stat
// allocates, so the test counts allocations.
func TestDirectoriesAreReadOnceEach(t *testing.T) {
	allocations := func(collectors int) float64 {
		dir := t.TempDir()
		c := Config{DataDir: filepath.Join(dir, "data")}
		for i := range collectors {
			inbox := filepath.Join(dir, fmt.Sprint(i))
			if err := os.Mkdir(inbox, 0o750); err != nil {
				t.Fatal(err)
			}
			c.Collectors = append(c.Collectors, Collector{Spool: inbox})
		}
		return testing.AllocsPerRun(1, func() { c.checkDirectories(new(Problems)) })
	}
	if few, many := allocations(20), allocations(200); many > 15*few {
		t.Errorf("%.0f allocations for 20 collectors, %.0f for 200", few, many)
	}
}

func TestPathsExpandHomeAndRejectOtherShellSyntax(t *testing.T) {
	dir, home := configDir(t), t.TempDir()
	file := filepath.Join(dir, "c.yaml")
	mustMkdir(t, filepath.Join(home, "out"))
	mustMkdir(t, filepath.Join(dir, "$in"))
	mustMkdir(t, filepath.Join(dir, "~", "old"))
	env := map[string]string{"HOME": home}
	load := func(dataDir, spool string) (Config, error) {
		mustWrite(t, file, "data_dir: "+dataDir+"\nuploaders: [ { spool: '"+spool+"', nexthop: '\"c\"', after: 'archive: ~/sent' } ]\n"+
			"tests: [ { name: a, outbox: '"+spool+"', cluster: c } ]\n")
		return Load(file, envOf(env), Overrides{})
	}
	mustMkdir(t, filepath.Join(home, "sent"))
	for _, tc := range [][4]string{
		{"~/data", "~/out", filepath.Join(home, "data"), filepath.Join(home, "out")},
		{"$HOME/data", "$HOME/out", filepath.Join(home, "data"), filepath.Join(home, "out")},
		{"'${HOME}/data'", "${HOME}/out", filepath.Join(home, "data"), filepath.Join(home, "out")},
		{"data~1", "$in", filepath.Join(dir, "data~1"), filepath.Join(dir, "$in")},
		// created by version 0.2.0
		{"~/old", "out", filepath.Join(dir, "~", "old"), filepath.Join(dir, "out")},
	} {
		c, err := load(tc[0], tc[1])
		if err != nil {
			t.Errorf("%q: %v", tc[:2], err)
			continue
		}
		if c.DataDir != tc[2] || c.Uploaders[0].Spool != tc[3] || c.Uploaders[0].Archive != filepath.Join(home, "sent") {
			t.Errorf("%q: data_dir %s, outbox %s, archive %s", tc[:2], c.DataDir, c.Uploaders[0].Spool, c.Uploaders[0].Archive)
		}
		if warned := len(c.Warnings) == 1 && strings.Contains(c.Warnings[0].Message, "literally named ~"); warned != (tc[0] == "~/old") {
			t.Errorf("%q: warnings %v", tc[:2], c.Warnings)
		}
	}
	for _, bad := range []string{"~somebody/data", "$DATA/data", "/srv/${DATA}"} {
		if _, err := load("'"+bad+"'", "out"); err == nil || !strings.Contains(err.Error(), "shell syntax that the node does not expand; "+remedyPath) {
			t.Errorf("%s: %v", bad, err)
		}
	}
	for _, value := range []string{"~/data", "$HOME/data"} {
		c, err := Load("", envOf(env), Overrides{DataDir: &value})
		if err != nil || c.DataDir != filepath.Join(home, "data") {
			t.Errorf("--data-dir=%s: %s, %v", value, c.DataDir, err)
		}
	}
	if left, err := os.ReadDir(home); err != nil || len(left) != 2 {
		t.Errorf("Load changed the home directory: %v, %v", left, err)
	}
}
