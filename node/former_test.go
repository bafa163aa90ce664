package node

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/sending"
)

// The outbox directory is renamed and recreated, as in log rotation, more than sending.MaxFormer
// times. Each directory keeps an undeliverable file. The node reports all directories and delivers
// their files after a restart.
func TestFrequentlyMovedOutboxLosesNoFile(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '^stays', cluster: nobody }, { match: '', cluster: c } ]")
		n, err := environmentOf(t).Open(t.Context(), cfg, "test", nil)
		if err != nil {
			t.Fatal(err)
		}
		out := filepath.Join(dir, "out")
		const times = sending.MaxFormer + 3
		for i := range times {
			nodetest.MustWrite(t, filepath.Join(out, fmt.Sprint("goes", i)), "1")
			nodetest.MustWrite(t, filepath.Join(out, fmt.Sprint("stays", i)), "2")
			awaitFile(t, n, filepath.Join(dir, "in", fmt.Sprint("goes", i)), "1")
			if err := errors.Join(os.Rename(out, fmt.Sprint(out, i)), os.Mkdir(out, 0o750)); err != nil {
				t.Fatal(err)
			}
			n.outboxes.Check()
		}
		checkUntil(t, n, "the former outboxes beyond the limit are reported", func() (bool, string) {
			s := n.Spools().Spools
			return len(s) == sending.MaxFormer+2 && s[0].Status == httpapi.StatusWaiting && postponed(n) == times-sending.MaxFormer, fmt.Sprintf("%+v", s)
		})
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		n = mustOpen(t, withRules(t, dir, "[ { match: '', cluster: c } ]"))
		checkUntil(t, n, "all former outboxes are closed", func() (bool, string) {
			s := n.Spools().Spools
			return len(s) == 2 && s[0].Status == httpapi.StatusOK, fmt.Sprintf("%+v", s)
		})
		for i := range times {
			awaitFile(t, n, filepath.Join(dir, "in", fmt.Sprint("stays", i)), "2")
		}
	})
}

// checkUntil checks the node's outboxes until done reports true, so that the test need not wait for
// the periodic checks.
func checkUntil(t *testing.T, n *Node, what string, done func() (bool, string)) {
	t.Helper()
	var checked time.Time
	nodetest.Eventually(t, what, func() (bool, string) {
		if time.Since(checked) > 250*time.Millisecond {
			n.outboxes.Check()
			checked = time.Now()
		}
		return done()
	})
}

// A moved directory may return to its path, or take the path of another outbox.
func TestOutboxesCanSwapDirectories(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '^stays', cluster: nobody }, { match: '', cluster: c } ]")
		a, b, aside := filepath.Join(dir, "out"), filepath.Join(dir, "out2"), filepath.Join(dir, "aside")
		if err := os.Mkdir(b, 0o750); err != nil {
			t.Fatal(err)
		}
		second := cfg.Uploaders[0]
		second.Spool, second.Name = b, "out2"
		cfg.Uploaders = append(cfg.Uploaders, second)
		n := mustOpen(t, cfg)
		nodetest.MustWrite(t, filepath.Join(a, "stays-a"), "1")
		nodetest.MustWrite(t, filepath.Join(b, "stays-b"), "2")
		has := func(name, file string) {
			t.Helper()
			nodetest.Eventually(t, name+" has "+file, func() (bool, string) {
				all := n.Spools().Spools
				i := slices.IndexFunc(all, func(s httpapi.Spool) bool { return s.Name == name })
				return i >= 0 && all[i].State == "" && len(all[i].Waiting) == 1 && all[i].Waiting[0].Sample == file, fmt.Sprintf("%+v", all)
			})
		}
		has("out", "stays-a")
		has("out2", "stays-b")
		if err := errors.Join(os.Rename(a, aside), os.Rename(b, a), os.Rename(aside, b)); err != nil {
			t.Fatal(err)
		}
		has("out", "stays-b")
		has("out2", "stays-a")
		if err := errors.Join(os.Rename(a, aside), os.Mkdir(a, 0o750)); err != nil {
			t.Fatal(err)
		}
		has("out (replaced)", "stays-b")
		if err := errors.Join(removeInUse(t, a), os.Rename(aside, a)); err != nil {
			t.Fatal(err)
		}
		has("out", "stays-b")
		nodetest.Eventually(t, "no former outbox remains", func() (bool, string) {
			s := n.Spools().Spools
			return len(s) == 3, fmt.Sprintf("%+v", s)
		})
	})
}

func TestOnlyRemovedFilesAreLoggedAsLost(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
		cfg.Collectors = nil // files stay queued
		var log nodetest.Log
		n, err := environmentOf(t).Open(t.Context(), cfg, "test", slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = n.Close() }()
		out := filepath.Join(dir, "out")
		nodetest.MustWrite(t, filepath.Join(out, "a"), "1")
		waits := func() (bool, string) {
			q, _ := clientOf(t, n).Queues(t.Context())
			return len(q.Queues) == 1 && q.Queues[0].Files == 1, fmt.Sprintf("%+v", q)
		}
		nodetest.Eventually(t, "the file is queued", waits)
		if err := dropEmpty(out); err != nil {
			t.Fatal(err)
		}
		checkUntil(t, n, "the outbox is reopened", func() (bool, string) { return log.Has("outbox was replaced"), "" })
		nodetest.Eventually(t, "the file is still queued", waits)
		if log.Has("queued files are lost") {
			t.Error("the log reports existing files as lost")
		}
		if err := errors.Join(removeInUse(t, out), os.Mkdir(out, 0o750)); err != nil {
			t.Fatal(err)
		}
		checkUntil(t, n, "the lost file is logged", func() (bool, string) {
			return log.Has("queued files are lost") || log.Has("files vanished from their queue"), ""
		})
	})
}

// postponed counts the former outboxes of the node's first outbox that wait to be opened.
func postponed(n *Node) (count int) {
	for _, issue := range n.outboxes.Statuses()[0].Issues {
		if strings.Contains(issue.Reason, "in the former outbox") {
			count++
		}
	}
	return count
}

func TestMissingFormerOutboxIsReported(t *testing.T) {
	t.Parallel()
	for _, remedy := range []string{"restore", "dismiss"} {
		t.Run(remedy, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				const rules = "[ { match: '', cluster: c } ]"
				dir := t.TempDir()
				cfg := relayConfig(t, dir, "[ { match: '', cluster: nobody } ]")
				out, old, hidden := filepath.Join(dir, "out"), filepath.Join(dir, "old"), filepath.Join(dir, "hidden")
				n := mustOpen(t, cfg)
				nodetest.MustWrite(t, filepath.Join(out, "a"), "1")
				if err := errors.Join(os.Rename(out, old), os.Mkdir(out, 0o750)); err != nil {
					t.Fatal(err)
				}
				nodetest.Eventually(t, "the former outbox is recorded", func() (bool, string) {
					return len(mustIndex[any](t, cfg.DataDir, datadir.FormersFile, "outboxes").All()) == 1, ""
				})
				// Another directory takes its path, as after a mount.
				if err := errors.Join(n.Close(), os.Rename(old, hidden), os.Mkdir(old, 0o750)); err != nil {
					t.Fatal(err)
				}
				for range 2 { // the report survives a further restart
					n = mustOpen(t, withRules(t, dir, rules))
					n.outboxes.Check()
					s := n.Spools().Spools[0]
					if s.Status != httpapi.StatusStuck || !strings.Contains(s.Reason, "cannot be found") || !strings.Contains(s.Remedy, datadir.FormersFile) {
						t.Fatalf("%+v", s)
					}
					if err := n.Close(); err != nil {
						t.Fatal(err)
					}
				}
				var err error
				if remedy == "restore" {
					err = errors.Join(os.Remove(old), os.Rename(hidden, old))
				} else {
					err = os.Remove(filepath.Join(cfg.DataDir, datadir.FormersFile))
				}
				if err != nil {
					t.Fatal(err)
				}
				n = mustOpen(t, withRules(t, dir, rules))
				n.outboxes.Check()
				if remedy == "restore" {
					awaitFile(t, n, filepath.Join(dir, "in", "a"), "1")
				}
				nodetest.Eventually(t, "the outbox is ok", func() (bool, string) {
					s := n.Spools().Spools[0]
					return s.Status == httpapi.StatusOK, fmt.Sprintf("%+v", s)
				})
			})
		})
	}
}
