package inbox

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func acknowledgeProcessed(c *Config) { c.AcknowledgeProcessed = true }

// mustTagDir returns a directory in which files can have tags, and which the test can rename.
func mustTagDir(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(disktest.MemDir(t), "inbox")
	wantErr(t, "mkdir", os.Mkdir(dir, 0o750), nil)
	if err := CheckTags(dir); err != nil {
		t.Skip(err)
	}
	return dir
}

// wantStates compares the states of files with a comma-separated list.
func wantStates(t *testing.T, in *Inbox, what, states string, keys ...string) {
	t.Helper()
	got, err := in.States(keys)
	wantErr(t, what, err, nil)
	var texts []string
	for _, state := range got {
		texts = append(texts, state.String())
	}
	want(t, what, strings.Join(texts, ", "), states)
}

func wantKnown(t *testing.T, in *Inbox, key string, known bool) {
	t.Helper()
	got, err := in.Knows(key)
	wantErr(t, "Knows", err, nil)
	want(t, "knows "+key, got, known)
}

func mustTrackingIDAt(t *testing.T, in *Inbox, path string) spool.TrackingID {
	t.Helper()
	f, err := in.dirs.root.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	return spool.TrackingIDOf(f.Tag())
}

func TestFileIsPendingUntilItsConsumerRemovesIt(t *testing.T) {
	for _, c := range []struct {
		layout   func(*Config)
		name, as string
	}{
		{func(*Config) {}, "a", "a"},
		{func(*Config) {}, "taken", "taken~2"},
		{withSubdirectories, "sub/deep/a", "sub/deep/a"},
		{withSubdirectories, "taken/a", "taken~2/a"},
		{bySender, "a", "shop/a"},
		{numbered, "a", "000000000001.a"},
	} {
		for _, key := range []string{testID(1), spool.ScopedKey("token", "their key")} {
			dir := mustTagDir(t)
			mustWrite(t, filepath.Join(dir, "taken"), "other")
			in := mustInbox(t, dir, acknowledgeProcessed, c.layout)
			wantStates(t, in, c.as+": before", "unknown", key)
			mustPutFrom(t, in, "shop", key, c.name, c.as)
			wantStates(t, in, c.as+": unread", "unknown, pending, unknown, unknown", testID(2), key, spool.ScopedKey("other token", "their key"), "")
			mustClose(t, in)
			in = mustInbox(t, dir, acknowledgeProcessed, c.layout)
			wantStates(t, in, c.as+": after a restart", "pending", key)
			top, _, _ := strings.Cut(c.as, "/")
			wantErr(t, "remove", os.RemoveAll(filepath.Join(dir, top)), nil)
			wantStates(t, in, c.as+": removed", "processed", key)
		}
	}
}

func TestStateDependsOnWhatHasTakenTheName(t *testing.T) {
	at := filepath.Join
	for name, c := range map[string]struct {
		take  func(t *testing.T, in *Inbox, dir string) error
		state string
	}{
		"a later file": {func(t *testing.T, in *Inbox, _ string) error { mustPut(t, in, testID(2), "x/y/a", "two"); return nil }, "processed"},
		"a later file without an idempotency key": {func(t *testing.T, in *Inbox, _ string) error { mustPut(t, in, "", "x/y/a", "two"); return nil }, "processed"},
		"a directory": {func(_ *testing.T, _ *Inbox, dir string) error { return os.Mkdir(at(dir, "x/y/a"), 0o750) }, "processed"},
		"a file in place of a parent": {func(_ *testing.T, _ *Inbox, dir string) error {
			return errors.Join(os.RemoveAll(at(dir, "x")), os.WriteFile(at(dir, "x"), nil, 0o600))
		}, "processed"},
		"a copy without a tag": {func(_ *testing.T, _ *Inbox, dir string) error { return os.WriteFile(at(dir, "x/y/a"), nil, 0o600) }, "pending"},
		"a symbolic link":      {func(_ *testing.T, _ *Inbox, dir string) error { return os.Symlink("b", at(dir, "x/y/a")) }, "pending"},
		"a symbolic link in place of a parent": {func(_ *testing.T, _ *Inbox, dir string) error {
			return errors.Join(os.Rename(at(dir, "x"), at(dir, "z")), os.Symlink("z", at(dir, "x")))
		}, "pending"},
	} {
		dir := mustTagDir(t)
		in := mustInbox(t, dir, acknowledgeProcessed, withSubdirectories)
		mustPut(t, in, testID(1), "x/y/a", "one")
		mustRemove(t, dir, "x/y/a")
		wantErr(t, name, c.take(t, in, dir), nil)
		wantStates(t, in, name, c.state, testID(1))
	}
}

func TestReceiptsAskToRetainUntilTheFileIsSettled(t *testing.T) {
	in := mustInbox(t, mustTagDir(t), acknowledgeProcessed)
	want(t, "first receipt", mustPut(t, in, testID(1), "a", "one").Retain, true)
	want(t, "without an idempotency key", mustPut(t, in, "", "b", "two").Retain, false)
	_, err := put(in, arrival(testID(1), "a", "one"), "one")
	if d, ok := errors.AsType[*spool.DeliveredError](err); !ok || !d.Receipt.Retain {
		t.Errorf("repeated upload: %#v", err)
	}
	if p, err := in.Progress(testID(1)); err != nil || p.Receipt == nil || !p.Receipt.Retain {
		t.Errorf("progress: %+v, %v", p, err)
	}
	in.Settle(testSpool, []spool.Watermark{{Epoch: 7, Seq: 1}})
	mustPut(t, in, testID(2), "c", "commits the watermark")
	if p, err := in.Progress(testID(1)); err != nil || p.Receipt != nil || !p.Settled {
		t.Errorf("progress of a settled file: %+v, %v", p, err)
	}
	wantStates(t, in, "settled", "unknown, pending", testID(1), testID(2))
	wantKnown(t, in, testID(1), true)
	wantKnown(t, in, testID(2), true)
	wantKnown(t, in, testID(3), false)
	_, err = in.States([]string{"a\x01"})
	wantErr(t, "invalid idempotency key", err, spool.ErrIdempotencyKey)
}

func TestFileFromBeforeTheSettingHasAState(t *testing.T) {
	dir := mustTagDir(t)
	in := mustInbox(t, dir)
	want(t, "retain", mustPut(t, in, testID(1), "a", "one").Retain, false)
	want(t, "tracking id", mustTrackingIDAt(t, in, "a"), "")
	_, err := in.States([]string{testID(1)})
	wantErr(t, "without the setting", err, errors.ErrUnsupported)
	mustClose(t, in)
	in = mustInbox(t, dir, acknowledgeProcessed)
	wantStates(t, in, "unread", "pending", testID(1))
	mustRemove(t, dir, "a")
	wantStates(t, in, "removed", "processed", testID(1))
}

func TestJournalDecidesAboutTakenFiles(t *testing.T) {
	dir := mustTagDir(t)
	var asked []Taken
	var failure error
	outcomes := []spool.Processing{{State: spool.ProcessingFailed, Reason: "exit code 65"}, {State: spool.ProcessingDiscarded}}
	in := mustInbox(t, dir, acknowledgeProcessed, func(c *Config) {
		c.Journal = func(_ disk.Dir, files []Taken) ([]spool.Processing, error) { asked = files; return outcomes, failure }
	})
	keys := []string{testID(1), testID(2), testID(9), testID(3)}
	mustPut(t, in, keys[0], "a", "one")
	mustPut(t, in, keys[1], "b", "two")
	mustPut(t, in, keys[3], "a", "three")
	taken := []Taken{{Path: "a", ID: mustTrackingIDAt(t, in, "a")}, {Path: "a~2", ID: mustTrackingIDAt(t, in, "a~2")}}
	mustRemove(t, dir, "a", "a~2")
	wantStates(t, in, "states", "failed: exit code 65, pending, unknown, discarded", keys...)
	for i := range asked {
		want(t, "the arrival is known", asked[i].Arrived.IsZero(), false)
		asked[i].Arrived = time.Time{}
	}
	want(t, "taken files", asked, taken)
	_, err := in.States(keys[:1])
	wantErr(t, "too many states", err, spool.ErrIO)
	failure = syscall.EACCES
	_, err = in.States(keys)
	wantErr(t, "unreadable journal", err, syscall.EACCES)
}

// statFailingDir fails to examine the file a.
type statFailingDir struct{ disk.Dir }

func (d statFailingDir) Unwrap() disk.Dir { return d.Dir }

func (d statFailingDir) Stat(name string) (disk.Stat, error) {
	if name == "a" {
		return disk.Stat{}, syscall.EIO
	}
	return d.Dir.Stat(name)
}

func TestDiskErrorIsNotAbsence(t *testing.T) {
	in := mustInbox(t, mustTagDir(t), acknowledgeProcessed, func(c *Config) {
		c.OpenDir = func(path string) (disk.Dir, error) {
			d, err := disk.Open(path)
			return statFailingDir{d}, err
		}
	})
	mustPut(t, in, testID(1), "a", "one")
	_, err := in.States([]string{testID(1)})
	wantErr(t, "States", err, spool.ErrIO)
}

func TestInboxThatIsNotOpenReportsNoStates(t *testing.T) {
	closed := mustInbox(t, mustTagDir(t), acknowledgeProcessed)
	mustClose(t, closed)
	for in, why := range map[*Inbox]error{closed: spool.ErrClosed, Unavailable(syscall.EIO): spool.ErrUnavailable} {
		_, err := in.States([]string{testID(1)})
		wantErr(t, "States", err, why)
		_, err = in.Knows(testID(1))
		wantErr(t, "Knows", err, why)
	}
}

// Between S5 and S6, a file has a row but is not in the inbox.
func TestPreparedFileIsNotProcessed(t *testing.T) {
	for state, renameErr := range map[string]error{"pending": nil, "unknown": syscall.ENOSPC} {
		fd, done := disktest.New(t), make(chan struct{})
		in := mustFaultInbox(t, mustTagDir(t), fd, acknowledgeProcessed)
		fd.FailWhen(faultOnce("rename", testID(1), func() error {
			go func() {
				defer close(done)
				wantStates(t, in, "during the rename", state, testID(1))
			}()
			awaitBlockedOrDone(done)
			return renameErr
		}))
		_, err := put(in, arrival(testID(1), "a", "one"), "one")
		wantErr(t, "put", err, renameErr)
		<-done
	}
}

// awaitBlockedOrDone waits until a call of States waits for a mutex, or until done is closed.
func awaitBlockedOrDone(done <-chan struct{}) {
	for stacks := make([]byte, 4<<20); ; runtime.Gosched() {
		for stack := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
			if strings.Contains(stack, "[sync.Mutex.Lock") && strings.Contains(stack, ").States(") {
				return
			}
		}
		select {
		case <-done:
			return
		default:
		}
	}
}

func TestFileInDoubtHasNoState(t *testing.T) {
	dir, fd := mustTagDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd, acknowledgeProcessed)
	fd.FailWhen(faultOnce("rename", "", func() error { return disktest.ErrPowerCut }))
	_, err := put(in, arrival(testID(1), "a", "one"), "one")
	wantErr(t, "put", err, spool.ErrInDoubt)
	_, err = in.States([]string{testID(1)})
	wantErr(t, "States", err, spool.ErrUnavailable)
	fd.Revive()
	waitAvailable(t, in)
	wantStates(t, in, "after recovery", "pending", testID(1))
}

// Whatever happens to the directory, an unread file is never reported as processed, and the inbox accepts
// it again. A file that its sender has settled is still recognized.
func TestLostDirectoryIsRefilled(t *testing.T) {
	for name, lose := range map[string]func(dir string) error{
		"replaced":  func(dir string) error { return errors.Join(os.Rename(dir, dir+".old"), os.Mkdir(dir, 0o750)) },
		"recreated": func(dir string) error { return errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o750)) },
		"emptied with .relay": func(dir string) error {
			return errors.Join(os.RemoveAll(dir+"/.relay"), os.Remove(dir+"/b"), os.Remove(dir+"/c"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := mustTagDir(t)
			in := mustInboxWithUnreadFiles(t, dir)
			wantErr(t, "lose", lose(dir), nil)
			_, err := in.States([]string{testID(2), "their key"})
			wantErr(t, "before the inbox has followed", err, spool.ErrUnavailable)
			if _, err := put(in, arrival(testID(3), "d", "four"), "four"); err == nil { // may stop the inbox while c is still PREPARED
				t.Error("the lost directory accepted a file")
			}
			wantRefilled(t, mustFollow(t, in))
		})
	}
	t.Run("moved", func(t *testing.T) {
		former := mustTagDir(t)
		mustClose(t, mustInboxWithUnreadFiles(t, former))
		in, err := OpenMoved(t.Context(), Config{Dir: mustTagDir(t), AcknowledgeProcessed: true}, former)
		if err != nil {
			t.Fatal(err)
		}
		defer mustClose(t, in)
		wantRefilled(t, in)
	})
}

// mustInboxWithUnreadFiles opens an inbox with a settled file, and with two unread files: b has a
// DELIVERED row, and c has a PREPARED row.
func mustInboxWithUnreadFiles(t *testing.T, dir string) *Inbox {
	t.Helper()
	in := mustInbox(t, dir, acknowledgeProcessed)
	mustPut(t, in, testID(1), "a", "one")
	mustRemove(t, dir, "a")
	in.Settle(testSpool, []spool.Watermark{{Epoch: 7, Seq: 1}})
	mustPut(t, in, testID(2), "b", "two")
	mustPut(t, in, "their key", "c", "three")
	return in
}

func wantRefilled(t *testing.T, in *Inbox) {
	t.Helper()
	wantStates(t, in, "lost files", "unknown, unknown", testID(2), "their key")
	wantKnown(t, in, testID(1), true)
	wantKnown(t, in, testID(2), false)
	mustPut(t, in, testID(2), "b", "two")
	mustPut(t, in, "their key", "c", "three")
	want(t, "files", files(t, in.cfg.Dir), "b=two c=three")
	wantStates(t, in, "refilled", "pending, pending", testID(2), "their key")
}

func TestUnmountedInboxReportsNoStates(t *testing.T) {
	dir := mustTagDir(t)
	in := mustInbox(t, dir, acknowledgeProcessed, func(c *Config) {
		c.CheckPath = func(bool) error { return errors.New("not mounted") }
	})
	mustPut(t, in, testID(1), "a", "one")
	wantErr(t, "unmount", errors.Join(os.Rename(dir, dir+".old"), os.Mkdir(dir, 0o750)), nil)
	for _, when := range []string{"before Follow", "after Follow"} {
		if _, err := in.States([]string{testID(1)}); !errors.Is(err, spool.ErrUnavailable) || !strings.Contains(err.Error(), "not mounted") {
			t.Errorf("%s: %v", when, err)
		}
		in = mustFollow(t, in)
	}
}

// The scenario uses single files, batches, a resumed upload and conflicting names. After a power cut at any
// step, every file with a receipt is pending and has its tracking id, and none is published twice.
func TestUnreadFilesArePendingAfterAPowerCut(t *testing.T) {
	t.Parallel()
	mustTagDir(t)
	for n := range disktest.Steps(t, len(countOps(t, acknowledgeProcessed))+1, 5, 0) {
		when, fd := fmt.Sprintf("power cut at op %d", n), disktest.New(t)
		sc := &scenario{t: t, dir: disktest.MemDir(t)}
		fd.FailAt(n, disktest.ErrPowerCut)
		if in, err := faultInbox(sc.dir, fd, acknowledgeProcessed); err == nil {
			sc.run(in)
			_ = in.Close()
		}
		fd.Restore(nil, sc.dir)
		in := mustFaultInbox(t, sc.dir, fd, acknowledgeProcessed)
		sc.run(in)
		sc.check(when, true)
		for _, it := range sc.items {
			if it.key != "" && it.key != testID(1) { // item 1 is settled
				wantStates(t, in, when+": "+it.text, "pending", it.key)
				want(t, when+": "+it.text, mustTrackingIDAt(t, in, it.publishedAs), mustKey(t, it.key).trackingID())
			}
		}
		if mustClose(t, in); t.Failed() {
			return
		}
	}
}

// The simulated power cut does not revert tags, so this test checks the order of the operations instead.
func TestTagIsSyncedBeforeTheRename(t *testing.T) {
	mustTagDir(t)
	tagged, synced := map[string]bool{}, map[string]bool{}
	for _, op := range countOps(t, acknowledgeProcessed) {
		_, isStageFile := parseStageName(op.Name)
		switch {
		case op.Kind == "tag":
			tagged[op.Name], synced[op.Name] = true, false
		case op.Kind == "sync":
			synced[op.Name] = tagged[op.Name]
		case op.Kind == "syncall":
			for name := range tagged {
				synced[name] = true
			}
		case op.Kind == "rename" && isStageFile:
			want(t, op.String()+": the tag is durable", synced[op.Name], true)
		}
	}
}

func TestFileIsRejectedIfItsTagCannotBeWritten(t *testing.T) {
	t.Parallel()
	dir, fd := mustTagDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd, acknowledgeProcessed)
	mustPut(t, in, testID(1), "a", "one")
	fd.FailWhen(func(op disktest.Op) error {
		if op.Kind == "tag" {
			return syscall.EPERM
		}
		return nil
	})
	_, err := put(in, arrival(testID(2), "b", "two"), "two")
	wantErr(t, "put", err, spool.ErrIO)
	want(t, "files", files(t, dir), "a=one")
	wantStates(t, in, "rejected", "unknown", testID(2))
}

// tagIgnoringFile behaves like a file on a file system without extended attributes.
type tagIgnoringFile struct{ disk.File }

func (tagIgnoringFile) SetTag(string) error { return nil }
func (tagIgnoringFile) Tag() string         { return "" }

func TestIgnoredTagIsAnError(t *testing.T) {
	cfg := Config{AcknowledgeProcessed: true}
	s := &staging{f: tagIgnoringFile{}, in: &Inbox{cfg: cfg, tags: tagStore{cfg: &cfg}}}
	wantErr(t, "writeTag", s.writeTag(), errTagNotStored)
}

func TestOpenRejectsWhatCannotAcknowledgeProcessedFiles(t *testing.T) {
	_, err := openTestInbox(t.TempDir(), acknowledgeProcessed, func(c *Config) { c.OnConflict = ConflictReplace })
	if err == nil || !strings.Contains(err.Error(), "replaces unread files") {
		t.Errorf("with ConflictReplace: %v", err)
	}
	_, err = openTestInbox("/proc/self", acknowledgeProcessed) // procfs has no extended attributes
	if !errors.Is(err, spool.ErrUnsafe) || !strings.Contains(err.Error(), "needs extended attributes") {
		t.Errorf("without extended attributes: %v", err)
	}
}

func TestForgottenFileIsPublishedAgain(t *testing.T) {
	dir := mustTagDir(t)
	in := mustInbox(t, dir, acknowledgeProcessed)
	keys, names := []string{testID(1), testID(2), "their key"}, []string{"kept", "delivered", "prepared"}
	var ids []spool.TrackingID
	for i, key := range keys {
		mustPut(t, in, key, names[i], "content")
		ids = append(ids, mustTrackingIDAt(t, in, names[i]))
		mustRemove(t, dir, names[i])
	}
	wantErr(t, "Forget", in.Forget(append(ids[1:], spool.NewTrackingID(nil))), nil)
	wantStates(t, in, "forgotten", "processed, unknown, unknown", keys...)
	mustClose(t, in)
	in = mustInbox(t, dir, acknowledgeProcessed)
	wantStates(t, in, "after a restart", "processed, unknown, unknown", keys...)
	want(t, "duplicate", mustPut(t, in, keys[1], names[1], "content").Duplicate, false)
	wantStates(t, in, "delivered again", "pending", keys[1])
}

// The consumer removes files and a directory without a sync.
func TestProcessedFilesDoNotReturnAfterAPowerCut(t *testing.T) {
	dir, fd := mustTagDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd, acknowledgeProcessed)
	paths := []string{"unread/a", "a", "b", "x/y/a", "x/y/b", "x/moved/a"}
	var keys []string
	for i, path := range paths {
		keys = append(keys, testID(uint64(i+1)))
		mustPut(t, in, keys[i], path, "content")
	}
	synced := func() (dirs []string) {
		for _, op := range fd.Ops() {
			if op.Kind == "dirsync" {
				dirs = append(dirs, "."+strings.TrimPrefix(op.Dir, dir))
			}
		}
		return dirs
	}
	fd.Reset()
	wantStates(t, in, "unread", "pending, pending", keys[:2]...)
	want(t, "syncs for unread files", len(synced()), 0)

	root, err := fd.Open(dir)
	wantErr(t, "open", err, nil)
	consumer := disk.NewTree(root)
	for _, path := range paths[1:5] {
		wantErr(t, "remove", consumer.Remove(path), nil)
	}
	x, err := consumer.OpenDir("x")
	wantErr(t, "open", err, nil)
	wantErr(t, "rename", errors.Join(x.Rename("moved", x, "done"), x.Close(), consumer.Close()), nil)
	wantStates(t, in, "removed", "pending"+strings.Repeat(", processed", 5), keys...)
	want(t, "synced directories", synced(), []string{"./x/y", "./x", "."})

	fd.CutPower()
	_ = in.Close()
	fd.Restore(nil, dir)
	back := slices.DeleteFunc(paths[1:], func(path string) bool { _, err := os.Stat(filepath.Join(dir, path)); return err != nil })
	want(t, "files that are back", strings.Join(back, " "), "")
}

func TestFileIsNotProcessedIfItsRemovalCannotBeSynced(t *testing.T) {
	dir, fd := mustTagDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd, acknowledgeProcessed)
	mustPut(t, in, testID(1), "a", "one")
	mustRemove(t, dir, "a")
	fd.FailWhen(faultOnce("dirsync", "", func() error { return syscall.EIO }))
	_, err := in.States([]string{testID(1)})
	wantErr(t, "States", err, spool.ErrIO)
}
