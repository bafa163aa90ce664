package delivery

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// pathOf returns a path of the content of a queued file. The path of a shared file is a queue link.
func (b *fixture) pathOf(name string) string {
	b.t.Helper()
	paths, _ := filepath.Glob(filepath.Join(b.dir, ".relay", "queues", "*", "*."+name))
	if len(paths) == 0 {
		b.t.Fatalf("%s is not queued\n%s", name, b.dump())
	}
	return paths[0]
}

// rewrite replaces the content of a queued file, and adds shift to its modification time.
func (b *fixture) rewrite(name, content string, shift time.Duration) {
	b.t.Helper()
	path := b.pathOf(name)
	before, err := os.Stat(path)
	if err == nil {
		err = os.WriteFile(path, []byte(content), 0o644)
	}
	if err == nil {
		err = os.Chtimes(path, time.Time{}, before.ModTime().Add(shift))
	}
	if err != nil {
		b.t.Fatal(err)
	}
}

// restartWithoutReceipts restarts the uploader as if the last run had stored no receipts.
func (b *retainFixture) restartWithoutReceipts() {
	b.t.Helper()
	b.stop()
	if err := os.RemoveAll(filepath.Join(b.dir, ".relay", "digests")); err != nil {
		b.t.Fatal(err)
	}
	b.start()
}

// wantDiffering checks that the dead letters are differing copies with these names, and that their reasons contain text.
func (b *fixture) wantDiffering(text string, names ...string) {
	b.t.Helper()
	var got []string
	for _, d := range b.dead() {
		if got = append(got, d.Name); d.Reason.Code != outbox.CodeDiffers || !strings.Contains(d.Reason.Reason, text) ||
			!strings.Contains(d.Reason.Reason, "remove this dead letter") {
			b.t.Errorf("dead letter %s: %+v, want the code differs, %q and a remedy", d.Name, d.Reason, text)
		}
	}
	if slices.Sort(got); !slices.Equal(got, names) {
		b.t.Fatalf("dead letters %v, want %v\n%s", got, names, b.dump())
	}
}

func (b *fixture) wantArchived(want ...string) {
	b.t.Helper()
	var got []string
	paths, _ := filepath.Glob(filepath.Join(b.archive, "f*"))
	for _, path := range paths {
		content, err := os.ReadFile(path)
		if err != nil {
			b.t.Fatal(err)
		}
		got = append(got, string(content))
	}
	if !slices.Equal(got, want) {
		b.t.Fatalf("the archive has %q, want %q", got, want)
	}
}

// damages change the retained file f1.
var damages = map[string]func(*retainFixture){
	"emptied":   func(b *retainFixture) { b.rewrite("f1", "", 0) },
	"corrupted": func(b *retainFixture) { b.rewrite("f1", "CONTENT OF F1", 0) },
	"modified":  func(b *retainFixture) { b.rewrite("f1", "CONTENT OF F1", time.Hour) },
}

func TestDifferingCopyIsNeitherSentNorArchived(t *testing.T) {
	toB := func(b *retainFixture) { b.routes(to("c"), cluster("c", fsm.ModeOne, "b")) }
	events := map[string]struct {
		happen func(*retainFixture)
		reason string
		atA    []string
		atB    []string
	}{
		"processed":               {func(*retainFixture) {}, "was processed, so nothing is lost", []string{"f1", "f2"}, nil},
		"restart":                 {func(b *retainFixture) { b.stop(); b.start() }, "has received the file intact", []string{"f1", "f2"}, nil},
		"restart without receipt": {(*retainFixture).restartWithoutReceipts, "has received the file intact", []string{"f1", "f2"}, nil},
		"refill":                  {func(b *retainFixture) { b.replace("a") }, "must supply it again", []string{"f2?"}, nil},
		"refill after a restart":  {func(b *retainFixture) { b.stop(); b.replace("a"); b.start() }, "must supply it again", []string{"f2?"}, nil},
		"fail-over":               {toB, "must supply it again", []string{"f1", "f2"}, []string{"f2?"}},
		"move":                    {func(b *retainFixture) { toB(b); b.mustMove("c@b") }, "must supply it again", []string{"f1", "f2"}, []string{"f2?"}},
		"move by the rules":       {func(b *retainFixture) { toB(b); b.mustMove("") }, "must supply it again", []string{"f1", "f2"}, []string{"f2?"}},
	}
	for event, c := range events {
		for name, damage := range damages {
			t.Run(event+"/"+name, func(t *testing.T) {
				inBubble(t, fsm.ModeOne, []string{"a", "b"}, func(t *testing.T, b *retainFixture) {
					b.archive = disktest.MemDir(t)
					b.routesBeforeStart("a")
					b.start()
					b.deliver("f1", "f2")
					damage(b)
					c.happen(b)
					b.advance(fsm.DefaultFailoverAfter + time.Minute)
					b.consume("a", spool.ProcessingDone)
					b.consume("b", spool.ProcessingDone)
					b.advance(time.Minute)
					b.wantDiffering(c.reason, "f1")

					n, err := b.up.Retry(t.Context(), outbox.AllDead, func(outbox.Dead) bool { return true })
					if n != 0 || !errors.Is(err, outbox.ErrDiffers) {
						t.Errorf("Retry = %d, %v, want 0 and ErrDiffers", n, err)
					}
					b.advance(fsm.DefaultFailoverAfter + time.Minute)
					b.wantDiffering(c.reason, "f1")
					b.wantPublished("a", c.atA...)
					b.wantPublished("b", c.atB...)
					b.wantArchived("content of f2")
				})
			})
		}
	}
}

func (b *fixture) mustMove(to string) {
	b.t.Helper()
	if _, err := b.up.Move(b.t.Context(), "c@a", to, time.Now()); err != nil {
		b.t.Fatal(err)
	}
}

func TestTouchedCopyDoesNotDiffer(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
		b.archive = disktest.MemDir(t)
		b.start()
		b.deliver("f1")
		b.rewrite("f1", "content of f1", time.Hour)
		b.replace("a")
		b.advance(time.Minute)
		b.rewrite("f1", "content of f1", time.Hour)
		b.consume("a", spool.ProcessingDone)
		b.advance(time.Minute)
		b.wantPublished("a", "f1?")
		b.wantArchived("content of f1")
		b.wantEmpty()
	})
}

func TestLargeDifferingCopyIsNotRefilled(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
		if err := os.WriteFile(filepath.Join(b.dir, "f1"), make([]byte, schedule.MaxSmallSize+1), 0o644); err != nil {
			t.Fatal(err)
		}
		b.start()
		b.advance(time.Minute)
		b.wantRetained("a", 1, 0)
		b.rewrite("f1", strings.Repeat("x", schedule.MaxSmallSize+1), 0)
		b.replace("a")
		b.advance(time.Minute)
		b.wantPublished("a")
		b.wantDiffering("its SHA-256 was", "f1")
	})
}

// A lookup sends no content, so it must not confirm a copy that it cannot compare with a stored receipt.
func TestLookupConfirmsOnlyIntactCopies(t *testing.T) {
	for _, stored := range []bool{true, false} {
		inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
			names := numbered("f", 300)
			b.cfg.MaxConn = 1 // the first repeated receipt starts the lookup
			b.start()
			b.drop(names...)
			b.advance(time.Minute)
			b.rewrite("f0290", "", 0)
			if stored {
				b.stop()
				b.start()
			} else {
				b.restartWithoutReceipts()
			}
			b.advance(time.Minute)
			b.wantDiffering("has received the file intact", "f0290")
			b.wantRetained("a", 299, 0)
			b.wantPublished("a", names...)
		})
	}
}

func TestSharedDifferingCopyReachesNoFurtherCollector(t *testing.T) {
	for name, damage := range damages {
		t.Run(name, func(t *testing.T) {
			inBubble(t, fsm.ModeAll, []string{"a", "b"}, func(t *testing.T, b *retainFixture) {
				b.archive = disktest.MemDir(t)
				b.change("b", func(in *fakeInbox) { in.down, in.final = true, true })
				b.start()
				b.deliver("f1")
				damage(b)
				b.change("b", func(in *fakeInbox) { in.down = false })
				b.advance(time.Minute)
				b.wantPublished("b")

				files, err := b.ob.Archived(t.Context(), time.Time{}, time.Time{}, func(string) bool { return true })
				if err != nil || len(files) != 1 {
					t.Fatalf("Archived = %v, %v", files, err)
				}
				if errs, err := b.ob.Resend(t.Context(), files, b.up.admit); err != nil || errs[0] == nil || !strings.Contains(errs[0].Error(), "differs") {
					t.Errorf("Resend = %v, %v, want ErrDiffers", errs, err)
				}

				b.consume("a", spool.ProcessingDone)
				b.advance(time.Minute)
				if _, err := b.ob.DeadLetters().Remove(t.Context(), outbox.AllDead, func(outbox.Dead) bool { return true }); err != nil {
					t.Fatal(err)
				}
				b.wantPublished("a", "f1")
				b.wantArchived()
				b.wantEmpty()
			})
		})
	}
}

func TestWriteThroughAHardLinkChangesNeitherInboxNorArchive(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
		b.archive = disktest.MemDir(t)
		work := disktest.MemDir(t)
		write := func(name, content string) {
			if err := os.WriteFile(filepath.Join(work, name), []byte(content), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		for _, name := range []string{"f1", "f2"} {
			write(name, "delivered")
			if err := os.Link(filepath.Join(work, name), filepath.Join(b.dir, name)); err != nil {
				t.Fatal(err)
			}
		}
		b.start()
		b.advance(time.Hour)
		b.wantRetained("a", 2, 0)
		write("f1", "changed while retained")
		b.consume("a", spool.ProcessingDone)
		b.advance(time.Minute)
		write("f2", "changed after processing")
		b.wantPublished("a", "f1", "f2")
		b.wantDiffering("it had 9 bytes and now has 22", "f1")
		b.wantArchived("delivered")
	})
}

func TestDifferingCopyBlocksAnOrderedQueueOnlyIfTheCollectorLacksTheFile(t *testing.T) {
	for name, restart := range map[string]func(*retainFixture){
		"with receipts":    func(b *retainFixture) { b.stop(); b.start() },
		"without receipts": (*retainFixture).restartWithoutReceipts,
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
				b.ordered = true
				b.start()
				b.deliver("f1", "f2", "f3", "f4")
				b.rewrite("f1", "", 0)
				restart(b)
				b.deliver("f5")
				b.advance(time.Minute)
				b.wantDiffering("has received the file intact", "f1")
				b.wantPublished("a", "f1", "f2", "f3", "f4", "f5")

				b.rewrite("f3", "", 0)
				b.replace("a")
				b.advance(10 * time.Minute)
				b.wantPublished("a", "f2?")
				if s := b.status("a"); s.BlockedBy != "f3" || s.Condition.Status != spool.StatusStuck || !strings.Contains(s.Condition.Remedy, "restore the delivered content") {
					t.Errorf("status %+v", s)
				}
				b.rewrite("f3", "content of f3", 0)
				b.advance(10 * time.Minute)
				b.wantPublished("a", "f2?", "f3?", "f4?", "f5?")
			})
		})
	}
}

// The collector has published a file, but its sender has stopped before it got the receipt.
func TestCopyThatChangesBeforeItsReceipt(t *testing.T) {
	for name, c := range map[string]struct {
		final   bool
		content string
		isNew   bool
	}{
		"truncated":                    {false, "content", false},
		"emptied, with final receipts": {true, "", false},
		"written, with final receipts": {true, "content of a late writer", true},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
				b.change("a", func(in *fakeInbox) { in.final, in.loseReply = c.final, true })
				b.start()
				b.deliver("f1")
				b.rewrite("f1", c.content, 0)
				b.change("a", func(in *fakeInbox) { in.loseReply = false })
				b.restartWithoutReceipts()
				b.advance(time.Minute)
				if c.isNew {
					b.wantPublished("a", "f1", "f1")
					return
				}
				b.wantPublished("a", "f1")
				b.wantDiffering("has received the file intact", "f1")
			})
		})
	}
}

func TestMovedFileIsFlaggedAfterARestart(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a", "b"}, func(t *testing.T, b *retainFixture) {
		b.routesBeforeStart("a")
		b.start()
		b.deliver("f1")
		b.change("b", func(in *fakeInbox) { in.down = true })
		b.routes(to("c"), cluster("c", fsm.ModeOne, "b"))
		b.mustMove("c@b")
		b.stop()
		b.replace("b")
		b.start()
		b.advance(time.Minute)
		b.wantPublished("b", "f1?")
	})
}

// A removal is retried every second, and a retry must not read all processed files again.
func TestProcessedFileIsComparedOnceWhileTheArchiveFails(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
		b.archive = disktest.MemDir(t)
		b.start()
		b.deliver("f1")
		if err := errors.Join(os.RemoveAll(b.archive), os.WriteFile(b.archive, nil, 0o644)); err != nil {
			t.Fatal(err)
		}
		b.consume("a", spool.ProcessingDone)
		b.advance(5 * time.Second)
		b.rewrite("f1", "CONTENT OF F1", 0) // only another read would notice this
		b.advance(5 * time.Second)
		b.wantDiffering("")
		b.rewrite("f1", "content of f1", 0)
		if err := errors.Join(os.Remove(b.archive), os.Mkdir(b.archive, 0o755)); err != nil {
			t.Fatal(err)
		}
		b.advance(5 * time.Second)
		b.wantArchived("content of f1")
	})
}

func TestRestoredCopyIsRefilledAfterARetry(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
		b.start()
		b.deliver("f1")
		b.rewrite("f1", "", 0)
		b.replace("a")
		b.advance(time.Minute)
		b.wantDiffering("must supply it again", "f1")
		d := b.dead()[0]
		if err := os.WriteFile(filepath.Join(b.dir, ".relay", "dead", d.Queue, d.ID.FileName(d.Name)), []byte("content of f1"), 0o644); err != nil {
			t.Fatal(err)
		}
		b.retry()
		b.advance(time.Minute)
		b.wantPublished("a", "f1?")
		b.wantRetained("a", 1, 0)
	})
}
