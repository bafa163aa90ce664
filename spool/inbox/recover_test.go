//go:build unix

package inbox

import (
	"archive/zip"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// mustLeavePrepared leaves an item PREPARED with its file in stage/, as a kill between
// S5 and S6 does.
func mustLeavePrepared(t *testing.T, dir string, fd *disktest.Disk, key, name, text string) {
	t.Helper()
	in := mustFaultInbox(t, dir, fd)
	fd.FailWhen(faultOnce("rename", "", func() error { return disktest.ErrPowerCut }))
	_, err := put(in, arrival(key, name, text), text)
	wantErr(t, "put", err, spool.ErrInDoubt)
	_ = in.Close()
	fd.Revive()
	want(t, "stage", len(relayEntries(t, dir, stageDir)), 1)
}

func TestPreparedFileIsPublishedAtTheStart(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	mustLeavePrepared(t, dir, fd, testID(1), "a", "text")
	mustWrite(t, filepath.Join(dir, "a"), "came first")
	in := mustFaultInbox(t, dir, fd)
	want(t, "files", files(t, dir), "a=came first a~2=text")
	want(t, "published", in.Stats().Published, 1)
	p, err := in.Progress(testID(1))
	if err != nil || p.Receipt == nil || p.Receipt.PublishedAs != "a~2" {
		t.Errorf("receipt: %+v, %v", p.Receipt, err)
	}
}

func TestPreparedFileWhoseNameIsTakenUnderReject(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	mustLeavePrepared(t, dir, fd, testID(1), "a", "text")
	mustWrite(t, filepath.Join(dir, "a"), "came first")
	in := mustFaultInbox(t, dir, fd, func(c *Config) { c.OnConflict = ConflictReject })
	want(t, "files", files(t, dir), "a=came first")
	_, err := put(in, arrival(testID(1), "a", "text"), "text")
	wantErr(t, "sent again", err, spool.ErrNameTaken)
}

// The inbox opens even if the rename fails for lack of space. The sender has no response and may
// use another collector, so no later start may publish the item. The content is kept for a resume
// if it is large enough.
func TestFailedRenameDuringRecovery(t *testing.T) {
	for text, kept := range map[string]int{"text": 0, longText: len(longText)} {
		dir, fd := disktest.MemDir(t), disktest.New(t)
		mustLeavePrepared(t, dir, fd, testID(1), "a", text)
		fd.FailWhen(faultOnce("rename", testSpool.String(), func() error { return syscall.ENOSPC }))
		mustClose(t, mustFaultInbox(t, dir, fd))
		in := mustFaultInbox(t, dir, fd)
		want(t, "files", files(t, dir), "")
		p, _ := in.Progress(testID(1))
		want(t, "kept bytes", p.Offset, kept)
		s, err := in.Resume(arrival(testID(1), "a", text), p.Offset)
		if err != nil {
			t.Fatal(err)
		}
		mustFill(t, s, text[kept:])
		_, err = s.Publish()
		wantErr(t, "publish", err, nil)
		want(t, "files", files(t, dir), "a="+text)
	}
}

// Normally only the rename removes a prepared file from stage/. If all of stage/ was removed, it is
// unknown what was published, and a duplicate is better than a loss.
func TestOpenAcceptsAPreparedItemAgainAfterStageIsRemoved(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	mustLeavePrepared(t, dir, fd, testID(1), "a", "text")
	if err := os.RemoveAll(filepath.Join(dir, relayDir, stageDir)); err != nil {
		t.Fatal(err)
	}
	in := mustFaultInbox(t, dir, fd)
	mustPut(t, in, testID(1), "a", "text")
	want(t, "files", files(t, dir), "a=text")
}

func TestTruncatedPreparedFileIsSetAside(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	mustLeavePrepared(t, dir, fd, testID(1), "a", "text")
	if err := os.Truncate(filepath.Join(dir, relayDir, stageDir, testID(1)), 2); err != nil {
		t.Fatal(err)
	}
	in := mustFaultInbox(t, dir, fd)
	want(t, "files", files(t, dir), "")
	want(t, "dead", in.Stats().Dead, 1)
	mustPut(t, in, testID(1), "a", "text")
}

// Unknown entries are never deleted. They are moved to dead/ with a reason.
func TestUnknownEntriesInStageAreSetAside(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	mustClose(t, mustInbox(t, dir))
	stage := filepath.Join(dir, relayDir, stageDir)
	mustWrite(t, filepath.Join(stage, "README"), "what is this?")
	mustWrite(t, filepath.Join(stage, strings.Repeat("n", 255)), "long")
	if err := errors.Join(os.Mkdir(filepath.Join(stage, testID(1)), 0o700), os.Remove(filepath.Join(dir, relayDir, deadDir))); err != nil {
		t.Fatal(err)
	}
	mustWrite(t, filepath.Join(stage, testID(1), "inside"), "x")
	in := mustFaultInbox(t, dir, fd)
	want(t, "dead", in.Stats().Dead, 3)
	fd.CutPower()
	_ = in.Close()
	fd.Restore(nil, dir)
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})
	dead := relayEntries(t, dir, deadDir)
	want(t, "dead", len(dead), 6)
	for _, name := range dead {
		if strings.HasSuffix(name, ".README") {
			text, err := os.ReadFile(filepath.Join(dir, relayDir, deadDir, name+reasonSuffix))
			if err != nil || !strings.Contains(string(text), "did not create this file") {
				t.Errorf("reason: %s, %v", text, err)
			}
		}
	}
}

func TestOrphansInStage(t *testing.T) {
	dir := disktest.MemDir(t)
	in := mustInbox(t, dir, resumeSmallFiles)
	mustPut(t, in, testID(9), "x", "makes the epoch known")
	in.Settle(testSpool, []spool.Watermark{{Epoch: 7, Seq: 9}})
	mustClose(t, in)
	stage := filepath.Join(dir, relayDir, stageDir)
	plain, err := parseKey("")
	if err != nil {
		t.Fatal(err)
	}
	foreign, err := parseKey("theirs")
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		testID(20):          longText,        // kept
		foreign.stageName(): longText,        // kept
		testID(21):          longText[:7],    // too small
		plain.stageName():   longText,        // cannot be resumed
		testID(5):           longText,        // settled
		probeName:           "left by a cut", // the inbox's own test file
	} {
		mustWrite(t, filepath.Join(stage, name), text)
	}
	in = mustInbox(t, dir, resumeSmallFiles)
	want(t, "stage", relayEntries(t, dir, stageDir), []string{testID(20), foreign.stageName()})
	want(t, "dead", relayEntries(t, dir, deadDir), []string{})
	s := in.Stats()
	want(t, "partials", s.Partials, 2)
}

// The disk has lost a synced rename: the row is DELIVERED, but the file is in stage/ again.
func TestFileIsRepublishedAfterALostRename(t *testing.T) {
	dir := disktest.MemDir(t)
	in := mustInbox(t, dir, resumeSmallFiles)
	mustPut(t, in, testID(1), "a", "text")
	mustPut(t, in, testID(2), "b", "text")
	mustClose(t, in)
	stage := filepath.Join(dir, relayDir, stageDir)
	if err := os.Rename(filepath.Join(dir, "a"), filepath.Join(stage, testID(1))); err != nil {
		t.Fatal(err)
	}
	mustWrite(t, filepath.Join(stage, testID(2)), "else") // does not match the row's digest
	// The file stays in stage/ while the rename fails for lack of space.
	fd := disktest.New(t)
	fd.FailWhen(faultOnce("rename", testSpool.String(), func() error { return syscall.ENOSPC }))
	mustClose(t, mustFaultInbox(t, dir, fd))
	want(t, "stage", relayEntries(t, dir, stageDir), []string{testID(1)})
	mustInbox(t, dir, resumeSmallFiles)
	want(t, "files", files(t, dir), "a=text b=text")
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})
}

// Recovery must sync its renames before it marks the rows as DELIVERED, because a watermark in the
// next group may drop those rows, and recovery could then not repeat a lost rename.
func TestRecoveredNameIsDurableBeforeItsRowIsDropped(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	mustLeavePrepared(t, dir, fd, testID(1), "a", "text")
	in := mustFaultInbox(t, dir, fd)
	in.Settle(testSpool, []spool.Watermark{{Epoch: 7, Seq: 1}}) // the sender got its receipt from a progress request
	fd.FailWhen(faultOnce("committed", "", func() error { return disktest.ErrPowerCut }))
	_, err := put(in, arrival(testID(2), "b", "text"), "text")
	wantErr(t, "put", err, spool.ErrInDoubt)
	_ = in.Close()
	fd.Restore(nil, dir)
	mustFaultInbox(t, dir, fd)
	want(t, "files", files(t, dir), "a=text b=text")
}

// forceReopen makes the next commit fail, so that the inbox reopens.
func forceReopen(t *testing.T, in *Inbox, fd *disktest.Disk) {
	t.Helper()
	fd.FailWhen(faultOnce("commit", "", func() error { return syscall.EIO }))
	_, err := put(in, arrival(testID(99), "broken", "text"), "text")
	wantErr(t, "put that breaks the inbox", err, spool.ErrIO)
	waitAvailable(t, in)
}

func TestResumedItemPublishedByRecoveryLeavesNoPartial(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd)
	keepHalf(t, in, arrival(testID(1), "a", longText), longText, 20)
	s, err := in.Resume(arrival(testID(1), "a", longText), 20)
	if err != nil {
		t.Fatal(err)
	}
	mustFill(t, s, longText[20:])
	fd.FailWhen(faultOnce("committed", "", func() error { return syscall.EIO }))
	_, err = s.Publish()
	wantErr(t, "publish", err, nil)
	want(t, "files", files(t, dir), "a="+longText)
	want(t, "kept parts", in.Stats().Partials, 0)
}

func TestReopenKeepsUploadsInFlight(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd)
	keepHalf(t, in, arrival(testID(2), "kept", longText), longText, 20)
	s := mustBegin(t, in, arrival(testID(1), "a", "text"))
	mustFill(t, s, "te")
	forceReopen(t, in, fd)
	mustFill(t, s, "xt")
	_, err := s.Publish()
	wantErr(t, "publish", err, nil)
	want(t, "files", files(t, dir), "a=text")
	p, err := in.Progress(testID(2))
	want(t, "kept part", p.Offset, 20)
	wantErr(t, "progress", err, nil)
}

// If the sync of a stage file failed and the file cannot be removed, recovery must not keep it for
// a resume.
func TestLeftoverOfAFailedSyncIsNotKept(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd)
	fd.FailWhen(func(op disktest.Op) error {
		if op.Kind == "sync" || op.Kind == "remove" {
			return syscall.EIO
		}
		return nil
	})
	_, err := put(in, arrival(testID(1), "a", longText), longText)
	wantErr(t, "put", err, spool.ErrIO)
	want(t, "stage", relayEntries(t, dir, stageDir), []string{testID(1)})
	forceReopen(t, in, fd)
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})
	mustPut(t, in, testID(1), "a", longText)
}

// If ledger-id disappears while the inbox is open, the ledger counts as lost. The inbox must not
// start a new one.
func TestLedgerIDIsRemovedWhileRunning(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd)
	mustPut(t, in, testID(1), "a", "text")
	id := filepath.Join(dir, relayDir, ledgerIDFile)
	text, err := os.ReadFile(id)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(id); err != nil {
		t.Fatal(err)
	}
	fd.FailWhen(faultOnce("commit", "", func() error { return syscall.EIO }))
	_, err = put(in, arrival(testID(2), "b", "text"), "text")
	wantErr(t, "put", err, spool.ErrInDoubt)
	if reason := in.Stats().Reason; !strings.Contains(reason, ErrLedgerLost.Error()) {
		t.Errorf("reason: %q", reason)
	}
	mustWrite(t, id, string(text))
	waitAvailable(t, in)
	_, err = put(in, arrival(testID(1), "a", "text"), "text")
	if _, ok := errors.AsType[*spool.DeliveredError](err); !ok {
		t.Errorf("sent again: %v", err)
	}
}

func TestStageOnAnotherFileSystemIsRejected(t *testing.T) {
	fd := disktest.New(t)
	fd.FailWhen(faultOnce("rename", ".relay-", func() error { return syscall.EXDEV }))
	dir := disktest.MemDir(t)
	_, err := faultInbox(dir, fd)
	wantErr(t, "open", err, spool.ErrUnsafe)
	fd.FailWhen(nil)
	want(t, "ledger warning after a failed start", mustFaultInbox(t, dir, fd).Warnings(), []string(nil))
}

func TestLedgerIsDurableBeforeItsID(t *testing.T) {
	fd := disktest.New(t)
	mustClose(t, mustFaultInbox(t, disktest.MemDir(t), fd))
	var order []string
	for _, op := range fd.Ops() {
		if filepath.Base(op.Dir) == relayDir && (op.Kind == "dirsync" || op.Kind == "rename") {
			order = append(order, op.Kind+op.Name)
		}
	}
	want(t, "order", strings.Join(order[:4], " "), "renameledger.db.new dirsync rename.new.ledger-id dirsync")
}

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
