//go:build unix

package inbox

import (
	"archive/zip"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// spareStates lists the inboxes in testdata/0.7.0, and whether each has published sub/b. Version 0.7.0
// wrote them. It received a=one as testID(1), then sub/b=two as testID(2), and ended without Close.
var spareStates = map[string]bool{
	"filled":    false, // killed at its crash point S5.spare-filled
	"renamed":   true,  // killed at S6.published: only the write-ahead row records the file
	"committed": true,  // killed at S8.answered
	"idle":      true,  // with an outdated row and the next, empty spare
}

// mustUnpackSpareState returns the directory of an inbox in one of the spareStates.
func mustUnpackSpareState(t *testing.T, state string) string {
	t.Helper()
	archive, err := zip.OpenReader(filepath.Join("testdata", "0.7.0", "spare-"+state+".zip"))
	if err != nil {
		t.Fatal(err)
	}
	dir := disktest.MemDir(t)
	wantErr(t, "mkdir", os.Mkdir(filepath.Join(dir, relayDir), 0o750), nil)
	wantErr(t, "unpack", errors.Join(os.CopyFS(dir, archive), archive.Close()), nil)
	return dir
}

// wantPublishedOnce removes sub/b as a consumer would, opens the inbox and repeats both uploads.
func wantPublishedOnce(t *testing.T, dir string, wasPublished bool) {
	t.Helper()
	want(t, "published before the retry", os.Remove(filepath.Join(dir, "sub", "b")) == nil, wasPublished)
	in := mustInbox(t, dir, func(c *Config) { c.Subdirectories = true })
	wantDelivered(t, in, testID(1), "a", "one")
	if wasPublished {
		wantDelivered(t, in, testID(2), "sub/b", "two")
		want(t, "files", files(t, filepath.Join(dir, "sub")), "")
	} else {
		mustPut(t, in, testID(2), "sub/b", "two")
		want(t, "files", files(t, filepath.Join(dir, "sub")), "b=two")
	}
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})
	want(t, "dead", relayEntries(t, dir, deadDir), []string{})
	mustClose(t, in)
}

func TestFileInAReleasedSpareIsPublishedOnce(t *testing.T) {
	for state, wasPublished := range spareStates {
		t.Run(state, func(t *testing.T) { wantPublishedOnce(t, mustUnpackSpareState(t, state), wasPublished) })
	}
}

// A restore may bring back the row of an unpublished file without its spare.
func TestWriteAheadRowThatReturnsAfterRecoveryIsIgnored(t *testing.T) {
	dir := mustUnpackSpareState(t, "filled")
	path := filepath.Join(dir, relayDir, stageDir, aheadName)
	text, err := os.ReadFile(path)
	wantErr(t, "read", err, nil)
	mustClose(t, mustInbox(t, dir))
	mustWrite(t, path, string(text))
	wantPublishedOnce(t, dir, false)
}

// recoveryOps returns the disk operations with which an inbox in one of the spareStates is opened.
func recoveryOps(t *testing.T, state string) []disktest.Op {
	t.Helper()
	fd := disktest.New(t)
	mustFaultInbox(t, mustUnpackSpareState(t, state), fd)
	return fd.Ops()
}

// The first commit invalidates the write-ahead row. On a full disk, the row stays valid until it is removed.
func TestRecoveryOfAReleasedSpareSurvivesAKillAtEveryStep(t *testing.T) {
	t.Parallel()
	for _, state := range []string{"filled", "renamed"} {
		steps := len(recoveryOps(t, state))
		for i, fullOn := range []string{"nothing", "commit"} {
			for n := range disktest.Steps(t, steps, 3, i) {
				dir, fd := mustUnpackSpareState(t, state), disktest.New(t)
				fd.FailWhen(func(op disktest.Op) error {
					if op.N == n {
						return disktest.ErrPowerCut
					}
					return diskFullOn(fullOn)(op)
				})
				if in, err := faultInbox(dir, fd); err == nil {
					_ = in.Close()
				}
				wantPublishedOnce(t, dir, spareStates[state])
				if t.Failed() {
					t.Fatalf("%s, no space for %s, killed at step %d", state, fullOn, n)
				}
			}
		}
	}
}

// Without a sync in between, a power cut could bring back the row but not the spare. The row would then
// indicate that the file was published.
func TestWriteAheadRowIsDurablyRemovedBeforeTheSpare(t *testing.T) {
	ops := recoveryOps(t, "filled")
	rowAt := slices.IndexFunc(ops, func(op disktest.Op) bool { return op.Name == aheadName })
	spareAt := slices.IndexFunc(ops, func(op disktest.Op) bool { return op.Name == spareName })
	if rowAt < 0 || spareAt < rowAt || !syncsDir(ops[rowAt:spareAt], stageDir) {
		t.Errorf("operations: %v", ops)
	}
}

// A power cut could otherwise undo the rename of a file that the ledger records as published.
func TestRenameOfTheSpareIsSyncedBeforeItsRowIsCommitted(t *testing.T) {
	ops := recoveryOps(t, "renamed")
	commitAt := slices.IndexFunc(ops, func(op disktest.Op) bool { return op.Kind == "commit" })
	if commitAt < 0 || !syncsDir(ops[:commitAt], "sub") {
		t.Errorf("operations: %v", ops)
	}
}

func syncsDir(ops []disktest.Op, name string) bool {
	return slices.ContainsFunc(ops, func(op disktest.Op) bool { return op.Kind == "dirsync" && filepath.Base(op.Dir) == name })
}

func TestCorruptWriteAheadRowIsRemoved(t *testing.T) {
	for _, size := range []int{0, 4, aheadBytes, aheadBytes + 1} {
		dir := mustUnpackSpareState(t, "renamed")
		mustWrite(t, filepath.Join(dir, relayDir, stageDir, aheadName), strings.Repeat("x", size))
		mustInbox(t, dir)
		want(t, "stage", relayEntries(t, dir, stageDir), []string{})
		want(t, "dead", relayEntries(t, dir, deadDir), []string{})
	}
}

func TestOutdatedOrTornWriteAheadRowIsIgnored(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(mustUnpackSpareState(t, "renamed"), relayDir, stageDir, aheadName))
	if err != nil {
		t.Fatal(err)
	}
	head := text[:1+16+8]
	r, ok := decodeAhead(head, text)
	want(t, "the intact row is valid", ok, true)
	want(t, "its name", r.publishedAs, "sub/b")

	later := slices.Clone(head)
	later[len(later)-1]++
	_, ok = decodeAhead(later, text)
	want(t, "valid after another transaction", ok, false)
	_, ok = decodeAhead(later, slices.Concat(later, text[len(later):]))
	want(t, "valid with a new header before an old row", ok, false)
	for size := range len(text) {
		if r, ok := decodeAhead(head, text[:size]); ok {
			t.Fatalf("a file of %d bytes has a row: %+v", size, r)
		}
	}
}
