package delivery

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
)

// These tests follow the remedies for corrupt files, and check what arrives.

// pathIn returns the path that a remedy tells the operator to restore.
func pathIn(t *testing.T, remedy string) string {
	t.Helper()
	m := regexp.MustCompile(`restore the content of (\S+) and`).FindAllStringSubmatch(remedy, -1)
	if len(m) != 1 {
		t.Fatalf("want one path in %q", remedy)
	}
	if _, err := os.Lstat(m[0][1]); err != nil {
		t.Fatal(err)
	}
	return m[0][1]
}

// rewrite replaces the content of an existing file and adds to its modification time.
func rewrite(t *testing.T, path, content string, later time.Duration) {
	t.Helper()
	st, err := os.Stat(path)
	if err == nil {
		err = errors.Join(os.WriteFile(path, []byte(content), 0), os.Chtimes(path, time.Time{}, st.ModTime().Add(later)))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// startWithCorruptFile queues three files, and corrupts the first while the node is stopped. The collectors
// in waiting stay unreachable while the result is true.
func (b *fixture) startWithCorruptFile(first string, waiting ...string) *atomic.Bool {
	b.offline("a", "z")
	b.start()
	b.complete(first, "2-shared", "3")
	b.advance(time.Minute)
	b.stop()
	for _, rel := range b.remaining() {
		if content, _ := os.ReadFile(filepath.Join(b.dir, rel)); string(content) == "content of "+first {
			rewrite(b.t, filepath.Join(b.dir, rel), "corrupt", 0)
		}
	}
	down := b.offline(waiting...)
	b.start()
	b.advance(time.Minute)
	return down
}

func TestRepairedFileKeepsItsPosition(t *testing.T) {
	for _, first := range []string{"1", "1-shared", strings.Repeat("long", 62)} {
		for _, repair := range []string{"in place", "by rename", "in two attempts", "touch", "after a skip"} {
			t.Run(fmt.Sprintf("%.8s %s", first, repair), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := newAuditFixture(t, true, cluster("c", fsm.ModeAll, "a"))
					down := b.startWithCorruptFile(first, "z")
					path, content, order := pathIn(t, b.status("a").Condition.Remedy), "content of "+first, []string{first, "2-shared", "3"}
					audited := onlyShared(order)
					switch repair {
					case "by rename":
						good := filepath.Join(b.dir, ".good")
						if err := errors.Join(os.WriteFile(good, []byte(content), 0o600), os.Rename(good, path)); err != nil {
							t.Fatal(err)
						}
					case "in two attempts":
						rewrite(t, path, "content", time.Second)
						b.advance(time.Hour)
						b.wantArrived("a")
						rewrite(t, pathIn(t, b.status("a").Condition.Remedy), content, time.Second)
					case "touch":
						content = "corrupt"
						down.Store(false) // the other queue must have seen the damage too
						b.advance(time.Hour)
						rewrite(t, path, content, time.Second)
					case "after a skip":
						if _, err := b.up.Skip(t.Context(), "c@a", "", false); err != nil {
							t.Fatal(err)
						}
						rewrite(t, pathIn(t, b.dead()[0].Reason.Reason), content, time.Second)
						b.retry()
						order = []string{"2-shared", "3", first}
					default:
						rewrite(t, path, content, time.Second)
					}
					b.advance(time.Hour)
					down.Store(false)
					b.advance(time.Hour)
					b.wantArrived("a", order...)
					b.wantArrived("z", audited...)
					if got := b.net.received("a"); !slices.Contains(got, first+"="+content) {
						t.Errorf("got %q", got)
					}
					if s := b.ob.Stats(); s.Claimed+s.Dead > 0 {
						t.Errorf("files remain: %+v", s)
					}
				})
			})
		}
	}
}

func TestModifiedFileGoesToTheEndOfAnOrderedQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newAuditFixture(t, true, cluster("c", fsm.ModeAll, "a"))
		down := b.offline("a")
		b.start()
		b.complete("1", "2")
		b.advance(time.Minute)
		rewrite(t, filepath.Join(b.dir, b.remaining()[0]), "new content", time.Second)
		down.Store(false)
		b.advance(time.Hour)
		b.wantArrived("a", "2", "1")
	})
}

// Collector a has received the file before it was corrupted.
func TestCorruptSharedFileIsNeitherResentNorArchived(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newAuditFixture(t, false, cluster("c", fsm.ModeAll, "a"))
		b.offline("z")
		b.start()
		b.complete("shared")
		b.advance(time.Minute)
		rewrite(t, filepath.Join(b.dir, b.remaining()[0]), "CONTENT of shared", 0)
		r, files := b.selectForResend("a")
		var failed failedPaths
		if err := r.Run(t.Context(), files, &failed); err != nil || len(failed) != 1 {
			t.Errorf("failed: %v, %v", failed, err)
		}
		if _, err := b.up.Drop(t.Context(), "audit@z", time.Now()); err != nil {
			t.Fatal(err)
		}
		b.wantArchive()
		b.wantEmpty()
	})
}

func TestCorruptSharedDeadLetterIsRepairedOnceForAllCollectors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newAuditFixture(t, false, cluster("c", fsm.ModeAll, "a"))
		b.startWithCorruptFile("1-shared")
		rewrite(t, pathIn(t, b.dead()[0].Reason.Reason), "content of 1-shared", time.Second)
		b.retry()
		b.advance(time.Minute)
		b.wantHas("a", "1-shared", "2-shared", "3")
		b.wantHas("z", "1-shared", "2-shared")
		b.wantEmpty()
	})
}

// The second collector is unreachable until the repair is done or half done, so its queue has not read the file.
func TestRepairAppliesToEveryQueueOfASharedFile(t *testing.T) {
	for _, repair := range []string{"touch", "in two attempts"} {
		t.Run(repair, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newAuditFixture(t, true, cluster("c", fsm.ModeAll, "a"))
				b.offline("a", "z")
				b.start()
				b.complete("1-shared", "2-shared")
				b.advance(time.Minute)
				path := filepath.Join(b.dir, b.remaining()[0])
				b.stop()
				rewrite(t, path, "corrupt", 0)
				b.r.Paused = func(_ fsm.ClusterName, id fsm.CollectorID) spool.Condition {
					return map[fsm.CollectorID]spool.Condition{"z": spool.Waiting("", "paused", "")}[id]
				}
				b.net.setResponder(nil)
				b.start()
				b.advance(time.Minute)
				content := map[string]string{"touch": "corrupt", "in two attempts": "content"}[repair]
				rewrite(t, path, content, time.Second)
				b.advance(time.Hour)
				b.r.Paused = nil
				b.up.SetRoutes(b.r)
				b.advance(time.Hour)
				if repair == "in two attempts" {
					b.wantArrived("z")
					content = "content of 1-shared"
					rewrite(t, pathIn(t, b.status("z").Condition.Remedy), content, time.Second)
					b.advance(time.Hour)
				}
				for _, collector := range []string{"a", "z"} {
					b.wantArrived(collector, "1-shared", "2-shared")
					if got := b.net.received(collector); !slices.Contains(got, "1-shared="+content) {
						t.Errorf("%s got %q", collector, got)
					}
				}
			})
		})
	}
}

// An operator moves the corrupt file away to examine it.
func TestCorruptFileKeepsItsPositionWhileItIsMissing(t *testing.T) {
	for _, first := range []string{"1", "1-shared"} {
		for _, then := range []string{"restore", "skip"} {
			t.Run(first+" "+then, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := newAuditFixture(t, true, cluster("c", fsm.ModeAll, "a"))
					b.startWithCorruptFile(first)
					path, order := pathIn(t, b.status("a").Condition.Remedy), []string{first, "2-shared", "3"}
					err := os.Remove(path)
					b.advance(time.Hour)
					b.wantArrived("a")
					if then == "restore" {
						err = errors.Join(err, os.WriteFile(path, []byte("content of "+first), 0o600))
					} else {
						order = order[1:]
						for _, q := range b.queues() {
							if q.BlockedBy != "" {
								_, skipErr := b.up.Skip(t.Context(), q.Name, "", false)
								err = errors.Join(err, skipErr)
							}
						}
					}
					if err != nil {
						t.Fatal(err)
					}
					b.advance(time.Hour)
					b.wantArrived("a", order...)
					b.wantArrived("z", onlyShared(order)...)
					if dead := b.dead(); len(dead) > 0 || b.ob.Stats().Dead > 0 {
						t.Errorf("dead letters remain: %+v", dead)
					}
					b.wantEmpty()
				})
			})
		}
	}
}
