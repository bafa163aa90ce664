//go:build unix

package inbox

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func withTree(c *Config) { c.Tree = true }

// putEntry delivers an entry of a tree. A file contains its name, and is executable if that ends with .sh.
func putEntry(in *Inbox, key, name string) error {
	text := name
	if spool.IsDirectory(name) {
		text = ""
	}
	a := arrival(key, name, text)
	a.Executable = strings.HasSuffix(name, ".sh")
	_, err := put(in, a, text)
	if _, isRepeated := errors.AsType[*spool.DeliveredError](err); isRepeated {
		return nil
	}
	return err
}

func wantEntryResult(t *testing.T, in *Inbox, want error, names ...string) {
	t.Helper()
	for _, name := range names {
		if err := putEntry(in, "", name); !errors.Is(err, want) {
			t.Errorf("%q: %v, want %v", name, err, want)
		}
	}
}

func wantEntries(t *testing.T, dir string, names ...string) {
	t.Helper()
	for _, name := range names {
		info, err := os.Lstat(filepath.Join(dir, name))
		switch {
		case err != nil:
			t.Fatal(err)
		case info.IsDir() != spool.IsDirectory(name):
			t.Fatalf("%s has the mode %v", name, info.Mode())
		case info.IsDir():
		case info.Size() != int64(len(name)), spool.IsExecutable(info.Mode()) != strings.HasSuffix(name, ".sh"):
			t.Fatalf("%s has %d bytes and the mode %v", name, info.Size(), info.Mode())
		}
	}
}

func TestOnlyATreeInboxAcceptsTreeEntries(t *testing.T) {
	t.Parallel()
	names := []string{".profile", "dir/.git/config", "dir/", "new/empty/", "run.sh"}
	in, _ := mustTreeInbox(t, func(c *Config) { c.OnConflict = ConflictReplace })
	wantEntryResult(t, in, spool.ErrName, names...)
	in, dir := mustTreeInbox(t, withTree)
	wantEntryResult(t, in, nil, names...)
	wantEntries(t, dir, names...)
	in, dir = mustTreeInbox(t, withTree, func(c *Config) { c.BySender = true })
	wantEntryResult(t, in, nil, names...)
	wantEntries(t, filepath.Join(dir, spool.UnknownSender), names...)
}

func TestTreeInboxRejectsItsOwnNames(t *testing.T) {
	t.Parallel()
	in, _ := mustTreeInbox(t, withTree)
	for _, own := range []string{relayDir, ".each", ".fetch", ".copy", ".bucket", ".buc\u212aet", disk.NewPrefix, disk.NewPrefix + "dir", disk.ProbeName, ".relay-confirmed", ".long~0"} {
		for _, name := range []string{own, strings.ToUpper(own), own + ".", own + " .", own + "::$INDEX_ALLOCATION", "\u200d" + own, ".\ufeff" + own[1:], own + `\x`} {
			wantEntryResult(t, in, spool.ErrName, name, name+"/", name+"/ledger.db", "dir/.git/"+name+"/x")
		}
	}
	if _, err := in.OpenBase(arrival("", relayDir+"/ledger.db", "")); !errors.Is(err, spool.ErrName) {
		t.Errorf("the ledger as the base of a patch: %v", err)
	}
}

func TestInboxWithoutTreeRejectsDisguisedOwnNames(t *testing.T) {
	t.Parallel()
	in, _ := mustTreeInbox(t, func(c *Config) { c.Subdirectories = true })
	wantEntryResult(t, in, spool.ErrName, "\u200d"+relayDir+"/ledger.db", "dir/\ufeff"+disk.ProbeName)
	wantEntryResult(t, in, nil, "\u200drelay/x", "a"+relayDir)
	wantEntryResult(t, in, nil, `x\`+relayDir, `dir/x\`+disk.NewPrefix+"a", `\.each\y`, "\u200d"+relayDir+`\x`)
}

func TestInboxWithWindowsNamesRejectsABackslashBeforeItsOwnNames(t *testing.T) {
	t.Parallel()
	in, _ := mustTreeInbox(t, func(c *Config) { c.Subdirectories = true })
	in.dirs.hasWindowsNames = true
	wantEntryResult(t, in, spool.ErrName, `x\`+relayDir, `x\..\`+relayDir+`\ledger.db`)
}

func TestTreeInboxRejectsShortNames(t *testing.T) {
	t.Parallel()
	n := disktest.NewNTFS(disk.Open)
	in := mustInbox(t, disktest.MemDir(t), withTree, func(c *Config) { c.OpenDir = n.Open })
	n.SetShortName(relayDir, "RELAY~1")
	wantEntryResult(t, in, spool.ErrName, "RELAY~1/", "relay~1/stage/new/", "RELAY~1/.x", ".. /x", ".../")
	wantEntryResult(t, in, nil, ".git/refs/", ".git/refs/", ".git/hook.sh")
}

func TestTreeEntriesStayInTheInbox(t *testing.T) {
	t.Parallel()
	in, dir := mustTreeInbox(t, func(c *Config) { c.Tree, c.OnConflict = true, ConflictReplace })
	wantEntryResult(t, in, spool.ErrName, "../outside/x", "../outside/x/", "dir/../../outside/.x", "/", "./", "dir//")
	wantEntryResult(t, in, spool.ErrNameTaken, "link/", "link/new/", "link/.x", "link/x.sh", "file/", "dir")
	if err := os.Symlink("../outside/x", filepath.Join(dir, ".x.sh")); err != nil {
		t.Fatal(err)
	}
	wantEntryResult(t, in, nil, ".x.sh") // replaces the link
	wantEntries(t, dir, ".x.sh")
	if _, err := put(in, arrival("", "full/", "content"), "content"); !errors.Is(err, spool.ErrName) {
		t.Errorf("a directory with content: %v", err)
	}
}

func TestOnlyReadersMayExecute(t *testing.T) {
	t.Parallel()
	for mode, want := range map[fs.FileMode]fs.FileMode{0o640: 0o750, 0o600: 0o700, 0o444: 0o555} {
		in, dir := mustTreeInbox(t, withTree, func(c *Config) { c.FileMode = mode })
		wantEntryResult(t, in, nil, "run.sh")
		if info, err := os.Stat(filepath.Join(dir, "run.sh")); err != nil || info.Mode() != want {
			t.Errorf("got %v, %v, want the mode %v", info, err, want)
		}
	}
}

func TestTreeSurvivesAFaultAtEveryStep(t *testing.T) {
	t.Parallel()
	for i, cause := range []error{disktest.ErrPowerCut, disktest.ErrPowerCut, syscall.EIO, syscall.ENOSPC} {
		t.Run(fmt.Sprint(cause), func(t *testing.T) {
			for step := range disktest.Steps(t, math.MaxInt, 1+2*i, i) {
				var rng *rand.Rand
				if i%2 == 1 {
					rng = rand.New(rand.NewPCG(uint64(step), 0))
				}
				if isReached := failTreeAt(t, step, cause, rng); !isReached {
					break
				}
			}
		})
	}
}

// failTreeAt delivers a tree twice, and cuts the power after each round. Only the first round has the fault.
func failTreeAt(t *testing.T, step int, cause error, rng *rand.Rand) (isReached bool) {
	t.Log("step", step)
	names := []string{"empty/", ".git/refs/tags/", ".git/hook.sh", "empty/.later"}
	fd, dir := disktest.New(t), disktest.MemDir(t)
	fd.FailAt(step, cause)
	for round := range 2 {
		var confirmed []string
		in, err := faultInbox(dir, fd, withTree)
		for i, name := range names {
			if err == nil && putEntry(in, testID(uint64(i+1)), name) == nil {
				confirmed = append(confirmed, name)
			}
		}
		isReached = isReached || (round == 0 && len(fd.Ops()) >= step)
		fd.CutPower()
		if err == nil {
			_ = in.Close() // fails without power
		}
		fd.Restore(rng, dir)
		wantEntries(t, dir, confirmed...)
	}
	wantEntries(t, dir, names...)
	return isReached
}

func TestUpdateFollowsNoLink(t *testing.T) {
	t.Parallel()
	in, dir := mustTreeInbox(t, withTree)
	for seq, name := range []string{"link/x", "file/x", "dir"} {
		a := north.arrival(uint64(seq), "new")
		a.Name = name
		_, err := put(in, a, "new")
		wantErr(t, name, err, spool.ErrNameTaken)
	}
	wantErr(t, "link", os.Symlink("../outside/x", filepath.Join(dir, "a")), nil)
	want(t, "the new name of the link", north.mustSend(t, in, 9, "new").Beside, "a~2")
	target, _ := os.Readlink(filepath.Join(dir, "a~2"))
	want(t, "its target", target, "../outside/x")
}
