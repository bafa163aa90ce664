//go:build unix

package systemtest

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
)

// A fetcher is killed twice at each of its crash points, while the test takes its files as a node would.
func TestEveryCrashPointOfFetch(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, point := range fetchPoints(t) {
		t.Run(point, func(t *testing.T) {
			t.Parallel()
			server, out, taken := remotetest.FakeSFTP(t, t.TempDir()), t.TempDir(), map[string]string{}
			files, kills := putFilesFor(t, server, point), 0
			for _, armed := range []string{"", point, point + ":2", "", ""} {
				if armed == "" && len(taken) == 0 && kills == 0 && point != "F6.removed" {
					continue // only a removal needs an earlier run
				}
				var flags []string
				if len(taken) == len(files) {
					flags = []string{"--delete", "--remove-after", "0"}
				}
				cmd := crashingFetch(t, server, out, armed, flags...)
				if output, err := cmd.CombinedOutput(); strings.Contains(string(output), "crash point") {
					kills++
				} else if err != nil {
					t.Fatalf("%v\n%s", err, output)
				}
				takeFetched(t, out, taken)
			}
			if left := server.Files(t); kills == 0 || !maps.Equal(taken, files) || len(left) > 0 {
				t.Errorf("after %d kills, %.20q have arrived, and the server has %.20q", kills, taken, left)
			}
		})
	}
}

// A mailbox hands out each file once. After a kill at any crash point, each file arrives whole or is a dead letter.
func TestEveryCrashPointOfFetchFromAMailbox(t *testing.T) {
	t.Parallel()
	for _, point := range fetchPoints(t) {
		if point == "F6.removed" { // a mailbox leaves nothing to remove
			continue
		}
		t.Run(point, func(t *testing.T) {
			t.Parallel()
			server, out, taken := remotetest.WithdrawingSFTP(t, t.TempDir()), t.TempDir(), map[string]string{}
			files := putFilesFor(t, server, point)
			if output, err := crashingFetch(t, server, out, point).CombinedOutput(); !strings.Contains(string(output), "crash point") {
				t.Fatalf("the fetcher was not killed: %v\n%s", err, output)
			}
			takeFetched(t, out, taken)
			cmd := crashingFetch(t, server, out, "")
			output, err := cmd.CombinedOutput()
			takeFetched(t, out, taken)
			dead := 0
			for name, content := range files {
				got, isTaken := taken[name]
				isDead := strings.Contains("\n"+string(output), "\n"+name+": kept as a dead letter")
				if isDead {
					dead++
				}
				if isTaken == isDead || isTaken && got != content {
					t.Errorf("%s has arrived (%t) with %d bytes, and is a dead letter (%t)\n%s", name, isTaken, len(got), isDead, output)
				}
			}
			if want := min(dead, 1) * 3; cmd.ProcessState.ExitCode() != want {
				t.Errorf("got %v, want exit code %d\n%s", err, want, output)
			}
			if mayLoseAll := point == "F1.read" || point == "F1.checkpoint"; len(taken) == 0 && !mayLoseAll {
				t.Errorf("no whole file has arrived\n%s", output)
			}
		})
	}
}

// fetchPoints returns the crash points of a fetcher. The sample lacks the point that needs a large file.
func fetchPoints(t *testing.T) []string {
	t.Helper()
	all := declaredPoints(t, "crash_fetch.go")
	return tier.Sample(t, slices.DeleteFunc(slices.Clone(all), func(point string) bool { return point == "F1.checkpoint" }), all)
}

// putFilesFor adds the files with which a fetcher reaches a crash point, and returns them.
func putFilesFor(t *testing.T, server *remotetest.Server, point string) map[string]string {
	t.Helper()
	size := 2 << 20
	if point == "F1.checkpoint" {
		size = 33 << 20
	}
	files := map[string]string{"a": "1", "sub/b": "2", "large": strings.Repeat("0123456789", size/10)}
	for name, content := range files {
		server.Put(t, name, content)
	}
	return files
}

// crashingFetch returns the command for one round that is killed at the armed crash point, unless that is "".
func crashingFetch(t *testing.T, server *remotetest.Server, out, armed string, flags ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), crashBinary(t), append([]string{
		"fetch", server.SFTP.URL, "--out", out, "--identity", server.SFTP.Identity, "--known-hosts", server.SFTP.KnownHosts,
		"--settle", "0", "--subdirectories", "--once",
	}, flags...)...)
	cmd.Env = append(os.Environ(), "BUCKET_RELAY_CRASH="+armed)
	return cmd
}

// takeFetched moves the files of an outbox into a map.
func takeFetched(t *testing.T, out string, taken map[string]string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(out), ".", func(name string, e fs.DirEntry, err error) error {
		if name == ".fetch" {
			return fs.SkipDir
		}
		if err != nil || e.IsDir() {
			return err
		}
		if _, ok := taken[name]; ok {
			t.Errorf("%s has arrived twice", name)
		}
		content, err := os.ReadFile(filepath.Join(out, name))
		taken[name] = string(content)
		return errors.Join(err, os.Remove(filepath.Join(out, name)))
	})
	if err != nil {
		t.Fatal(err)
	}
}
