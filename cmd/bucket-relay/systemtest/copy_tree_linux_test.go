package systemtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

func mustRunScript(t testing.TB, dir, script string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

// checkSameTree compares the names, the content and the executable bits.
func checkSameTree(t *testing.T, from, to string) {
	t.Helper()
	mustRunScript(t, from, fmt.Sprintf("diff -r -x .relay . %q", to))
	const executables = "find . -name .relay -prune -o -type f -perm -100 -print | sort"
	if got, want := mustRunScript(t, to, executables), mustRunScript(t, from, executables); got != want {
		t.Errorf("the executable files are %q, want %q", got, want)
	}
}

// startTreeCopy returns the sender and the inbox.
func (w *world) startTreeCopy(copied string) (*node, string) {
	in, out := w.inbox("in", "c", "tree: true"), w.outbox("out", "c", fmt.Sprintf("copy: %q", copied), "tree: true")
	up, down := w.node("up", out), w.node("down", in)
	down.startReady()
	up.startReady()
	return up, in.dir
}

func TestCopiedGitCheckoutIsIntact(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	t.Parallel()
	w := newWorld(t)
	copied := w.mkdir("copied")
	up, inbox := w.startTreeCopy(copied)
	for _, change := range []string{"git init -q; mkdir bin; echo 1 | tee .gitignore bin/a bin/b; chmod +x bin/a", "echo 2 > .gitignore; chmod -x bin/a; chmod +x bin/b"} {
		up.stop() // the lock files of git must not be copied
		mustRunScript(t, copied, change+"; git add .; git -c user.name=a -c user.email=a@example.com commit -qm change")
		up.startReady()
		up.command("wait", "--strict")
		checkSameTree(t, copied, inbox)
		if out := mustRunScript(t, inbox, "git fsck --strict; git --no-optional-locks status --short"); out != "?? .relay/\n" {
			t.Errorf("git reports %s", out)
		}
	}
}

func TestCopiedBaseBackupStarts(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	programs, err := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if err != nil || len(programs) == 0 {
		t.Skip("PostgreSQL is not installed")
	}
	dir, err := os.MkdirTemp("/tmp", "pg") // short enough for a socket, and reachable for another user
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	run := func(script string) string {
		t.Helper()
		script = fmt.Sprintf("env PATH=%s:/usr/bin:/bin PGHOST=%s PGDATABASE=postgres LC_ALL=C sh -ec '%s'", filepath.Dir(programs[0]), dir, script)
		if os.Geteuid() == 0 { // PostgreSQL rejects root
			script = "chown -R nobody .; setpriv --reuid nobody --clear-groups " + script
		}
		return mustRunScript(t, dir, script)
	}
	const serve = `pg_ctl -s -D %s -l log -o "-k $PGHOST -c listen_addresses=" start; trap "pg_ctl -s -D %[1]s stop" EXIT; `
	run("initdb --no-sync live; " + fmt.Sprintf(serve, "live") + `psql -c "create table t as select 4711"; pg_basebackup --no-sync -c fast -D backup`)

	backup := filepath.Join(dir, "backup")
	up, inbox := newWorld(t).startTreeCopy(backup)
	up.command("wait", "--strict")
	checkSameTree(t, backup, inbox)
	mustRunScript(t, dir, fmt.Sprintf("cp -r %q restored; chmod 700 restored", inbox))
	if out := run(fmt.Sprintf(serve, "restored") + `psql -c "table t"`); !strings.Contains(out, "4711") {
		t.Errorf("the restored server returns %s", out)
	}
}

func TestReleasedAndCurrentNodesCopyATree(t *testing.T) {
	t.Parallel()
	for _, behind := range []string{"up", "down"} {
		t.Run("released "+behind, func(t *testing.T) {
			released := previousBinary(t)
			w := newWorld(t)
			copied := w.mkdir("copied")
			w.writeEntries(copied, treeEntries("sub")...)
			in, out := w.inbox("in", "c", "tree: true"), w.outbox("out", "c", fmt.Sprintf("copy: %q", copied), "tree: true")
			up, down := w.node("up", out), w.node("down", in)
			map[string]*node{"up": up, "down": down}[behind].bin = released
			startAll(down, up)
			up.command("wait", "--strict")
			checkSameTree(t, copied, in.dir)
		})
	}
}
