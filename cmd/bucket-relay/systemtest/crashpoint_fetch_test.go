//go:build unix

package systemtest

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/remote/remotetest"
)

// A fetcher is killed twice at each of its crash points, while the test takes its files as a node would.
func TestEveryCrashPointOfFetch(t *testing.T) {
	t.Parallel()
	files := map[string]string{"a": "1", "sub/b": "2", "large": strings.Repeat("0123456789", 200_000)}
	for _, point := range declaredPoints(t, "crash_fetch.go") {
		t.Run(point, func(t *testing.T) {
			server, out, taken := remotetest.FakeSFTP(t, t.TempDir()), t.TempDir(), map[string]string{}
			for name, content := range files {
				server.Put(t, name, content)
			}
			kills := 0
			for _, armed := range []string{"", point, point + ":2", "", ""} {
				if armed == "" && len(taken) == 0 && kills == 0 && point != "F6.removed" {
					continue // only a removal needs an earlier run
				}
				cmd := exec.CommandContext(t.Context(), crashBinary(t), "fetch", server.SFTP.URL, "--out", out, "--identity", server.SFTP.Identity,
					"--known-hosts", server.SFTP.KnownHosts, "--settle", "0", "--subdirectories", "--once", fmt.Sprint("--delete=", len(taken) == len(files)))
				cmd.Env = append(os.Environ(), "BUCKET_RELAY_CRASH="+armed)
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
