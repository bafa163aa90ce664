package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// replaceDir moves a directory away and creates an empty one at its path.
func replaceDir(dir string) error {
	return errors.Join(os.Rename(dir, dir+".old"), os.Mkdir(dir, 0o750))
}

// removeInUse removes a directory of a running node. It retries, because the node may create files meanwhile.
func removeInUse(t *testing.T, dir string) (err error) {
	t.Helper()
	nodetest.Eventually(t, "the removal of "+dir, func() (bool, string) {
		err = os.RemoveAll(dir)
		return !errors.Is(err, fs.ErrExist), fmt.Sprint(err)
	})
	return err
}

// dropEmpty removes every empty directory below dir, as cleanup jobs do.
func dropEmpty(dir string) error {
	var dirs []string
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() && path != dir {
			dirs = append(dirs, path)
		}
		return err
	})
	slices.Reverse(dirs)
	for _, d := range dirs {
		_ = os.Remove(d) // fails unless the directory is empty
	}
	return err
}

func TestDeliveryContinuesAfterDirectoriesAreReplaced(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(t *testing.T, dir string) error{
		"outbox moved": func(_ *testing.T, dir string) error { return replaceDir(dir + "/out") },
		"outbox made again": func(t *testing.T, dir string) error {
			return errors.Join(removeInUse(t, dir+"/out"), os.Mkdir(dir+"/out", 0o750))
		},
		"outbox cleaned":       func(_ *testing.T, dir string) error { return dropEmpty(dir + "/out") },
		"outbox without relay": func(t *testing.T, dir string) error { return removeInUse(t, dir+"/out/.relay") },
		"inbox moved":          func(_ *testing.T, dir string) error { return replaceDir(dir + "/in") },
		"inbox cleaned":        func(_ *testing.T, dir string) error { return dropEmpty(dir + "/in") },
		"both moved": func(_ *testing.T, dir string) error {
			return errors.Join(replaceDir(dir+"/out"), replaceDir(dir+"/in"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				dir := t.TempDir()
				n := mustOpen(t, relayConfig(t, dir, "[ { match: '', cluster: c } ]"))
				nodetest.MustWrite(t, filepath.Join(dir, "out", "before"), "1")
				awaitFile(t, n, filepath.Join(dir, "in", "before"), "1")
				if err := change(t, dir); err != nil {
					t.Fatal(err)
				}
				nodetest.MustWrite(t, filepath.Join(dir, "out", "after"), "2")
				awaitFile(t, n, filepath.Join(dir, "in", "after"), "2")
				nodetest.Eventually(t, "both spools run and the outbox is empty", func() (bool, string) {
					s := n.Spools().Spools
					return len(s) == 2 && s[0].State == "" && s[1].State == "" && s[0].Queued+s[0].InFlight == 0, fmt.Sprintf("%+v", s)
				})
			})
		})
	}
}

// A producer may still have the old directory open. Files that cannot be sent from there are reported.
func TestFilesInAReplacedOutboxAreSent(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		n := mustOpen(t, relayConfig(t, dir, "[ { match: '^stays', cluster: nobody }, { match: '', cluster: c } ]"))
		if err := replaceDir(dir + "/out"); err != nil {
			t.Fatal(err)
		}
		old := filepath.Join(dir, "out.old")
		nodetest.MustWrite(t, filepath.Join(old, "late"), "1")
		nodetest.MustWrite(t, filepath.Join(old, "stays"), "2")
		awaitFile(t, n, filepath.Join(dir, "in", "late"), "1")
		nodetest.MustWrite(t, filepath.Join(dir, "out", "new"), "3")
		awaitFile(t, n, filepath.Join(dir, "in", "new"), "3")
		former := func() (s httpapi.Spool, found bool) {
			i := slices.IndexFunc(n.Spools().Spools, func(s httpapi.Spool) bool { return s.Name == "out (replaced)" })
			if i < 0 {
				return s, false
			}
			return n.Spools().Spools[i], true
		}
		nodetest.Eventually(t, "the remaining file is reported", func() (bool, string) {
			s, found := former()
			return found && s.Queued == 1 && len(s.Waiting) == 1, fmt.Sprintf("%+v", s)
		})
		if err := os.Remove(filepath.Join(old, "stays")); err != nil {
			t.Fatal(err)
		}
		nodetest.Eventually(t, "the empty former outbox is closed", func() (bool, string) {
			s, found := former()
			return !found, fmt.Sprintf("%+v", s)
		})
	})
}

func TestMissingOutboxIsReported(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		n := mustOpen(t, relayConfig(t, dir, "[ { match: '', cluster: c } ]"))
		if err := os.Rename(filepath.Join(dir, "out"), filepath.Join(dir, "gone")); err != nil {
			t.Fatal(err)
		}
		state := func() string { return n.Spools().Spools[0].State }
		nodetest.Eventually(t, "the missing outbox is reported", func() (bool, string) { return state() != "", "" })
		if err := os.Rename(filepath.Join(dir, "gone"), filepath.Join(dir, "out")); err != nil {
			t.Fatal(err)
		}
		nodetest.MustWrite(t, filepath.Join(dir, "out", "a"), "1")
		awaitFile(t, n, filepath.Join(dir, "in", "a"), "1")
		nodetest.Eventually(t, "the outbox runs again", func() (bool, string) { return state() == "", state() })
	})
}
