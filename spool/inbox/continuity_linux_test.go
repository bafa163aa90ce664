package inbox

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// mustCopy copies a file or directory with its tags. The original stays, so the copy has other inode numbers.
func mustCopy(t *testing.T, from, to string) {
	t.Helper()
	if out, err := exec.Command("cp", "-a", from, to).CombinedOutput(); err != nil {
		t.Fatalf("cp: %v: %s", err, out)
	}
}

// mustReplaceWithCopy puts a copy of a file or directory in its place.
func mustReplaceWithCopy(t *testing.T, path string) {
	t.Helper()
	wantErr(t, "rename", os.Rename(path, path+".original"), nil)
	mustCopy(t, path+".original", path)
}

// crash ends an inbox without the record of processed files that Close writes.
func crash(t *testing.T, in *Inbox) {
	t.Helper()
	in.stop()
	wantErr(t, "release", in.release(), nil)
}

// Of three files, the first is processed before the inbox closes, and the second vanishes afterwards.
func TestAbsentFileIsUnknownAfterABreakInContinuity(t *testing.T) {
	breaks := map[string]func(t *testing.T, dir string) (wasAway bool){
		"copied": func(t *testing.T, dir string) bool { mustReplaceWithCopy(t, dir); return false },
		"ledger restored": func(t *testing.T, dir string) bool {
			mustReplaceWithCopy(t, filepath.Join(dir, relayDir, ledgerFile))
			return false
		},
		".relay moved into a copy": func(t *testing.T, dir string) bool {
			mustReplaceWithCopy(t, dir)
			wantErr(t, "move", errors.Join(os.RemoveAll(dir+"/.relay"), os.Rename(dir+".original/.relay", dir+"/.relay")), nil)
			return false
		},
		"away": func(*testing.T, string) bool { return true },
	}
	for layoutName, c := range map[string]struct {
		layout     func(*Config)
		names, as  []string
		refilledAs string
	}{
		"flat":           {func(*Config) {}, []string{"a", "b", "c"}, []string{"a", "b", "c"}, "b"},
		"subdirectories": {withSubdirectories, []string{"x/a", "y/z/b", "x/c"}, []string{"x/a", "y/z/b", "x/c"}, "y/z/b"},
		"by sender":      {bySender, []string{"a", "b", "c"}, []string{"shop/a", "shop/b", "shop/c"}, "shop/b"},
		"numbered":       {numbered, []string{"a", "b", "c"}, []string{"000000000001.a", "000000000002.b", "000000000003.c"}, "000000000004.b"},
	} {
		for breakName, interrupt := range breaks {
			t.Run(layoutName+", "+breakName, func(t *testing.T) {
				dir, keys := mustTagDir(t), []string{testID(1), testID(2), "their key"}
				in := mustInbox(t, dir, acknowledgeProcessed, c.layout)
				for i, key := range keys {
					mustPutFrom(t, in, "shop", key, c.names[i], c.as[i])
				}
				mustRemove(t, dir, c.as[0])
				mustClose(t, in)
				mustRemove(t, dir, c.as[1])
				wasAway := interrupt(t, dir)

				var log bytes.Buffer
				logged := func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) }
				in = mustInbox(t, dir, acknowledgeProcessed, c.layout, logged, func(c *Config) { c.WasAway = wasAway })
				wantStates(t, in, "after the break", "processed, unknown, pending", keys...)
				wantKnown(t, in, keys[1], false)
				mustPutFrom(t, in, "shop", keys[1], c.names[1], c.refilledAs)
				_, err := putFrom(in, "shop", keys[2], c.names[2])
				if _, isRepeat := errors.AsType[*spool.DeliveredError](err); !isRepeat {
					t.Errorf("the present file was not recognized: %v", err)
				}
				crash(t, in)

				mustRemove(t, dir, c.refilledAs, c.as[2])
				in = mustInbox(t, dir, acknowledgeProcessed, c.layout, logged)
				wantStates(t, in, "continuous again", "processed, processed, processed", keys...)
				mustClose(t, in)
				want(t, "warnings", strings.Count(log.String(), "files are missing from the inbox"), 1)
			})
		}
	}
}

func TestInboxThatReturnsToItsEmptiedDirectoryIsRefilled(t *testing.T) {
	mustMove := func(t *testing.T, in *Inbox, to string) *Inbox {
		mustClose(t, in)
		next, err := OpenMoved(t.Context(), Config{Dir: to, AcknowledgeProcessed: true}, in.cfg.Dir)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { mustClose(t, next) })
		return next
	}
	t.Run("by its setting", func(t *testing.T) {
		first := mustTagDir(t)
		in := mustMove(t, mustInboxWithUnreadFiles(t, first), mustTagDir(t))
		wantRefilled(t, in)
		mustRemove(t, first, "b", "c")
		wantRefilled(t, mustMove(t, in, first))
	})
	t.Run("by renames", func(t *testing.T) {
		dir := mustTagDir(t)
		in := mustInboxWithUnreadFiles(t, dir)
		wantErr(t, "replace", errors.Join(os.Rename(dir, dir+".first"), os.Mkdir(dir, 0o750)), nil)
		in = mustFollow(t, in)
		wantRefilled(t, in)
		mustRemove(t, dir+".first", "b", "c")
		wantErr(t, "return", errors.Join(os.Rename(dir, dir+".second"), os.Rename(dir+".first", dir)), nil)
		wantRefilled(t, mustFollow(t, in))
	})
}

// The consumer removes a file that no Close has recorded, so only continuity makes it processed.
func TestContinuousInboxForgetsNothing(t *testing.T) {
	for name, reopen := range map[string]func(t *testing.T, in *Inbox, dir string) *Inbox{
		"crash": func(t *testing.T, in *Inbox, dir string) *Inbox {
			crash(t, in)
			return mustInbox(t, dir, acknowledgeProcessed)
		},
		"other device number": func(t *testing.T, in *Inbox, dir string) *Inbox {
			crash(t, in)
			return mustInbox(t, dir, acknowledgeProcessed, func(c *Config) {
				c.OpenDir = func(path string) (disk.Dir, error) {
					d, err := disk.Open(path)
					if err == nil && path == dir {
						d = otherDeviceDir{d}
					}
					return d, err
				}
			})
		},
		"renamed": func(t *testing.T, in *Inbox, dir string) *Inbox {
			crash(t, in)
			wantErr(t, "rename", os.Rename(dir, dir+".new"), nil)
			return mustInbox(t, dir+".new", acknowledgeProcessed)
		},
		"directory in .relay removed": func(t *testing.T, in *Inbox, dir string) *Inbox {
			wantErr(t, "remove", os.Remove(filepath.Join(dir, relayDir, deadDir)), nil)
			return mustFollow(t, in)
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := mustTagDir(t)
			in := mustInboxWithUnreadFiles(t, dir)
			mustRemove(t, dir, "b")
			wantStates(t, reopen(t, in, dir), name, "processed, pending", testID(2), "their key")
		})
	}
}

// Version 0.5.0 wrote the fixture. It has published two files, which the consumer has removed since.
func TestReleasedLedgerIsContinuous(t *testing.T) {
	dir := mustTagDir(t)
	relay := filepath.Join(dir, relayDir)
	wantErr(t, "mkdir", os.MkdirAll(filepath.Join(relay, stageDir), 0o750), nil)
	for _, name := range []string{ledgerFile, ledgerIDFile} {
		packed, err := os.ReadFile(filepath.Join("testdata", "0.5.0", name+".gz"))
		wantErr(t, "read", err, nil)
		r, err := gzip.NewReader(bytes.NewReader(packed))
		wantErr(t, "unpack", err, nil)
		text, err := io.ReadAll(r)
		wantErr(t, "write", errors.Join(err, os.WriteFile(filepath.Join(relay, name), text, 0o600)), nil)
	}
	in := mustInbox(t, dir, acknowledgeProcessed)
	wantStates(t, in, "after the upgrade", "processed, processed", testID(1), testID(2))
	crash(t, in)
	mustReplaceWithCopy(t, dir)
	wantStates(t, mustInbox(t, dir, acknowledgeProcessed), "in a copy", "unknown, unknown", testID(1), testID(2))
}

func TestCopyKeepsTheFilesInTheConsumersJournal(t *testing.T) {
	dir := mustTagDir(t)
	crash(t, mustInboxWithUnreadFiles(t, dir))
	mustRemove(t, dir, "b", "c")
	mustReplaceWithCopy(t, dir)
	var failure error = syscall.EACCES
	journal := func(c *Config) {
		c.Journal = func(_ disk.Dir, files []Taken) (states []spool.Processing, _ error) {
			byPath := map[string]spool.ProcessingState{"b": spool.ProcessingPending, "c": spool.ProcessingDiscarded}
			for _, f := range files {
				states = append(states, spool.Processing{State: byPath[f.Path]})
			}
			return states, failure
		}
	}
	_, err := openTestInbox(dir, acknowledgeProcessed, journal)
	wantErr(t, "unreadable journal", err, syscall.EACCES)
	failure = nil
	wantStates(t, mustInbox(t, dir, acknowledgeProcessed, journal), "in the journal", "pending, discarded", testID(2), "their key")
}

func TestCloseOfADeletedInboxRecordsNothing(t *testing.T) {
	dir := mustTagDir(t)
	in := mustInboxWithUnreadFiles(t, dir)
	wantErr(t, "rename", os.Rename(dir, dir+".old"), nil)
	mustRemove(t, dir+".old", "b", "c")
	mustClose(t, in)
	wantRefilled(t, mustInbox(t, dir+".old", acknowledgeProcessed, func(c *Config) { c.WasAway = true }))
}

func TestRestoredLedgerIsNoticedAfterADiskError(t *testing.T) {
	dir := mustTagDir(t)
	mustClose(t, mustInboxWithUnreadFiles(t, dir))
	in := mustFaultInbox(t, dir, disktest.New(t), acknowledgeProcessed)
	mustRemove(t, dir, "b", "c")
	mustReplaceWithCopy(t, filepath.Join(dir, relayDir, ledgerFile))
	in.publisher.fail(syscall.EIO)
	waitAvailable(t, in)
	wantRefilled(t, in)
}

func TestCopyIsCheckedAgainAfterAPowerCut(t *testing.T) {
	for n, isOpen := 1, false; !isOpen && !t.Failed(); n++ {
		dir, fd := mustTagDir(t), disktest.New(t)
		mustClose(t, mustInboxWithUnreadFiles(t, dir))
		mustRemove(t, dir, "b", "c")
		mustReplaceWithCopy(t, dir)
		fd.FailAt(n, disktest.ErrPowerCut)
		in, err := faultInbox(dir, fd, acknowledgeProcessed)
		if isOpen = err == nil; isOpen {
			_ = in.Close()
		}
		fd.Restore(nil, dir)
		wantRefilled(t, mustInbox(t, dir, acknowledgeProcessed))
	}
}
