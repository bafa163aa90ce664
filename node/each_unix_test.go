//go:build unix

package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// mustOpenForEach opens a node and waits for its inbox. In real time, Open may return before the inbox is open.
func mustOpenForEach(t *testing.T) (n *Node, inbox string) {
	t.Helper()
	dir := t.TempDir()
	n = mustOpen(t, relayConfig(t, dir, "[ { match: '', cluster: c } ]"))
	awaitCondition(t, n, httpapi.KindInbox, "ok", "", "")
	return n, filepath.Join(dir, "in")
}

// The node lists, retries and removes the dead letters even while `bucket-relay each` is not running.
func TestNodeManagesTheDeadLettersOfEach(t *testing.T) {
	n, in := mustOpenForEach(t)
	run := func(script string, files int) {
		t.Helper()
		ctx, enough := context.WithCancel(t.Context())
		defer enough()
		err := each.Run(ctx, t.Context(), each.Config{
			Inbox: in, Command: []string{"sh", "-c", script}, Parallel: 1, Tries: 10,
			Report: func(each.Result) {
				if files--; files == 0 {
					enough()
				}
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		n.inboxes.Check(t.Context()) // instead of waiting for the periodic check
	}
	nodetest.MustWrite(t, filepath.Join(in, "a.json"), "1")
	nodetest.MustWrite(t, filepath.Join(in, "b.json"), "2")
	run("echo no such customer; exit 65", 2)
	awaitCondition(t, n, httpapi.KindInbox, "stuck", "`bucket-relay each` has dead letters", "dead ls")
	if why := n.reporter.Blocked(); why != "" {
		t.Errorf("blocked: %s", why)
	}
	list, err := clientOf(t, n).ListDead(t.Context(), httpapi.DeadFilter{Spool: "c1", Code: "exit-65"}, "", 1)
	if err != nil || list.Total != 2 || !list.More || len(list.Dead) != 1 {
		t.Fatalf("%+v, %v", list, err)
	}
	if d := list.Dead[0]; d.Reason != "exit code 65: no such customer" || d.Output != "no such customer\n" || d.Attempts != 1 || d.Size != 1 {
		t.Errorf("%+v", d)
	}
	if s := mustTrace(t, n, "a.json", "set-aside").Steps[0]; s.Reason != "exit code 65" {
		t.Errorf("a trace shows the command's output: %+v", s)
	}
	next, err := clientOf(t, n).ListDead(t.Context(), httpapi.DeadFilter{}, list.Next, 10)
	if err != nil || len(next.Dead) != 1 || next.Dead[0].Name == list.Dead[0].Name {
		t.Fatalf("%+v, %v", next, err)
	}

	done, err := clientOf(t, n).RetryDeadAll(t.Context(), httpapi.DeadFilter{IDs: []string{list.Dead[0].ID}})
	if err != nil || done.Files != 1 || done.Failed != 0 {
		t.Fatalf("%+v, %v", done, err)
	}
	if got, err := os.ReadFile(filepath.Join(in, list.Dead[0].Name)); err != nil || len(got) != 1 {
		t.Errorf("%q, %v", got, err)
	}
	done, err = clientOf(t, n).RemoveDeadAll(t.Context(), httpapi.DeadFilter{Name: "*.json"})
	if err != nil || !slices.Equal(done.IDs, []string{next.Dead[0].ID}) {
		t.Fatalf("%+v, %v", done, err)
	}
	run("exit 1", 1) // the file now waits for a retry
	awaitCondition(t, n, httpapi.KindInbox, "stuck", "which is not running", "start `bucket-relay each` for "+in)
	name := list.Dead[0].Name
	if s := mustTrace(t, n, name, "retried", "tried").Steps[1]; !s.Now || s.Attempts != 1 || s.Next != nil || s.Queue != "c@c1" || s.Remedy != "start `bucket-relay each` for "+in {
		t.Errorf("%+v", s)
	}

	// Simulate a running `bucket-relay each` by holding its lock.
	lock, err := disk.LockFile(filepath.Join(in, ".relay", "each"), "lock")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = lock.Close() }()
	n.inboxes.Check(t.Context())
	nodetest.Eventually(t, "the time of the next attempt", func() (bool, string) {
		s := mustTrace(t, n, name, "retried", "tried").Steps[1]
		return s.Next != nil && s.Remedy == "", fmt.Sprintf("%+v", s)
	})
}

func TestLeftoversOfACommandAreReported(t *testing.T) {
	n, in := mustOpenForEach(t)
	nodetest.MustWrite(t, filepath.Join(in, "a.json"), "1")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	if err := each.Run(ctx, t.Context(), each.Config{
		Inbox: in, Command: []string{"mv", "{}", "{}.gz"}, Parallel: 1, Tries: 1, Report: func(each.Result) { stop() },
	}); err != nil {
		t.Fatal(err)
	}
	n.inboxes.Check(t.Context())
	awaitCondition(t, n, httpapi.KindInbox, "stuck", "left files beside their input", in+"/.relay/each/leftovers")
}

func TestBlockedEachIsStuck(t *testing.T) {
	n, in := mustOpenForEach(t)
	nodetest.MustWrite(t, filepath.Join(in, "a.json"), "1")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	if err := each.Run(ctx, t.Context(), each.Config{
		Inbox: in, Command: []string{"sh", "-c", "exit 127"}, Parallel: 1, Tries: 1,
		OnError: func(error) { // runs on this goroutine, while Run holds the journal
			defer stop()
			n.inboxes.Check(t.Context())
			awaitCondition(t, n, httpapi.KindInbox, "stuck", "cannot process files: the command exits with 127", "install the missing program")
			nodetest.MustWrite(t, filepath.Join(in, "b.json"), "2")
			if s := mustTrace(t, n, "b.json", httpapi.StepUnread).Steps[0]; !strings.Contains(s.Reason, "exits with 127") || !strings.Contains(s.Remedy, "install") {
				t.Errorf("%+v", s)
			}
		},
	}); err != nil {
		t.Fatal(err)
	}
}

// An unreadable journal in one inbox does not fail the list of dead letters.
func TestUnreadableJournalOfEachIsReported(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		n := mustOpen(t, relayConfig(t, dir, "[ { match: '', cluster: c } ]"))
		ours := filepath.Join(dir, "in", ".relay", "each")
		if err := errors.Join(os.Mkdir(ours, 0o750), os.WriteFile(filepath.Join(ours, "id"), []byte("bucket-relay each 9 x\n"), 0o600)); err != nil {
			t.Fatal(err)
		}
		n.inboxes.Check(t.Context())
		awaitCondition(t, n, httpapi.KindInbox, "stuck", "has a format that this version", "")
		if list, err := clientOf(t, n).ListDead(t.Context(), httpapi.DeadFilter{}, "", 10); err != nil || len(list.Dead) != 0 {
			t.Errorf("%+v, %v", list, err)
		}
	})
}
