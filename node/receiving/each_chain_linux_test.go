package receiving

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// queuedOutput is an output in the queues of a real outbox.
type queuedOutput struct {
	t      *testing.T
	outbox *outbox.Outbox
	queues []*outbox.Queue
	items  []outbox.Item // by queue
}

// claimOutput moves the only file of an outbox into the given number of queues.
func claimOutput(t *testing.T, o *outbox.Outbox, queues int) *queuedOutput {
	out, route := &queuedOutput{t: t, outbox: o}, intake.File{}
	for i := range queues {
		q, err := o.Queue(fmt.Sprint("next@", i))
		mustPass(t, err)
		out.queues, route.To = append(out.queues, q), append(route.To, intake.Recipient{Queue: q.Name()})
	}
	for _, q := range out.queues {
		nodetest.Eventually(t, "the claim", func() (bool, string) {
			o.Rescan()
			_, err := o.Pick(t.Context(), 10, func(intake.File) intake.File { return route })
			items, dequeueErr := q.Dequeue(t.Context(), 1)
			mustPass(t, err, dequeueErr)
			out.items = append(out.items, items...)
			return len(items) == 1, fmt.Sprintf("%+v", o.Stats())
		})
	}
	return out
}

func (o *queuedOutput) finish(i int) {
	errs, err := o.queues[i].Finish(o.t.Context(), o.items[i:i+1])
	mustPass(o.t, err, errs[0])
}

func (o *queuedOutput) drop(i int) {
	errs, err := o.queues[i].Drop(o.t.Context(), o.items[i:i+1])
	mustPass(o.t, err, errs[0])
}

func (o *queuedOutput) deadLetter(i int) {
	_, err := o.queues[i].DeadLetter(o.t.Context(), o.items[i:i+1], []outbox.Reason{{}})
	mustPass(o.t, err)
}

// `each` reports an input as processed when its link is the last name of the output.
func TestLinkCountShowsWhenAnOutputHasLeft(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		queues  int
		archive bool
		stays   func(*queuedOutput)
		leaves  func(*queuedOutput) // nil if the output stays for good
	}{
		"delivered":    {queues: 1, leaves: func(o *queuedOutput) { o.finish(0) }},
		"dropped":      {queues: 1, leaves: func(o *queuedOutput) { o.drop(0) }},
		"archived":     {queues: 1, archive: true, leaves: func(o *queuedOutput) { o.finish(0) }},
		"shared":       {queues: 2, stays: func(o *queuedOutput) { o.finish(0) }, leaves: func(o *queuedOutput) { o.finish(1) }},
		"dead letter":  {queues: 1, stays: func(o *queuedOutput) { o.deadLetter(0) }},
		"shared, dead": {queues: 2, stays: func(o *queuedOutput) { o.deadLetter(0); o.finish(1) }},
		"shared, archived": {
			queues: 2, archive: true, stays: func(o *queuedOutput) { o.finish(1) }, leaves: func(o *queuedOutput) { o.finish(0) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := disktest.MemDir(t)
			in, archive := filepath.Join(dir, "in"), filepath.Join(dir, "archive")
			cfg := outbox.Config{Dir: filepath.Join(dir, "out"), Config: intake.Config{Ready: intake.Rename}}
			if mustPass(t, os.Mkdir(in, 0o755), os.Mkdir(cfg.Dir, 0o755), os.Mkdir(archive, 0o755)); c.archive {
				cfg.Archive = archive
			}
			o, err := outbox.Open(t.Context(), cfg)
			mustPass(t, err)
			defer func() { mustPass(t, o.Close()) }()
			if isLocked, err := disk.IsLocked(filepath.Join(cfg.Dir, ".relay"), "lock"); !isLocked {
				t.Errorf("`each` cannot see that the outbox is in use: %v", err)
			}
			links := passTrackedFile(t, in, cfg.Dir)
			out := claimOutput(t, o, c.queues)
			if c.stays != nil {
				c.stays(out)
			}
			if got := links(); got < 2 {
				t.Errorf("while the output is in the outbox: %d links", got)
			}
			if c.leaves == nil {
				return
			}
			c.leaves(out)
			if got := links(); got != 1 {
				t.Errorf("after the output has left: %d links", got)
			}
			if text, err := os.ReadFile(filepath.Join(archive, "a")); c.archive && string(text) != "content" {
				t.Errorf("archived file: %q, %v", text, err)
			}
		})
	}
}

// passTrackedFile runs `each --out` for one tracked file. The returned function returns the link count of its output.
func passTrackedFile(t *testing.T, in, out string) func() int {
	f := each.Tracked{Path: "a", ID: spool.NewTrackingID(nil)}
	root, err := disk.Open(in)
	mustPass(t, err)
	t.Cleanup(func() { mustPass(t, root.Close()) })
	file, err := root.Create(f.Path, 0o644)
	mustPass(t, err)
	_, err = file.Write([]byte("content"))
	mustPass(t, err, file.SetTag(spool.TrackingTag+string(f.ID)))
	hasTag := file.Tag() != ""
	if mustPass(t, file.Close()); !hasTag {
		t.Skip("the file system has no extended attributes")
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	mustPass(t, each.Run(ctx, t.Context(), each.Config{
		Inbox: in, Out: out, Command: []string{"cat"}, Parallel: 1, Tries: 1, Report: func(each.Result) { stop() },
	}))
	return func() int {
		links, err := filepath.Glob(filepath.Join(out, ".each", "*", string(f.ID)+".sent"))
		if err != nil || len(links) != 1 {
			t.Fatalf("links: %q, %v", links, err)
		}
		var st syscall.Stat_t
		mustPass(t, syscall.Stat(links[0], &st))
		return int(st.Nlink)
	}
}

func mustPass(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}
