package selftest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	sampleName, sampleContent = "sample", "content"
	// sendTimeout limits the wait for the sample file.
	sendTimeout = 20 * time.Second
)

var sampleQueue = outbox.QueueName("selftest", "")

func admit(intake.File) intake.File { return intake.File{To: []intake.Recipient{{Queue: sampleQueue}}} }

func checkOutbox(ctx context.Context, t testbed) error {
	if err := t.fileSystem.CheckSpool(); err != nil {
		return err
	}
	return t.moveSample(ctx, t.dir, "")
}

func checkArchive(ctx context.Context, t testbed) error {
	if err := t.inLocalDir(func(dir string) error { return t.moveSample(ctx, dir, t.dir) }); err != nil {
		return err
	}
	return wantFile(t.dir, sampleName, sampleContent)
}

func checkCopy(ctx context.Context, t testbed) error {
	if err := t.inLocalDir(func(dir string) error { return t.copySample(ctx, dir) }); err != nil {
		return err
	}
	return wantFile(t.dir, sampleName, sampleContent)
}

// inLocalDir calls use with a new directory that stands for the node's own disk.
func (t testbed) inLocalDir(use func(dir string) error) error {
	parent := filepath.Dir(t.dir)
	if t.fileSystem.Kind != disk.Local || t.fileSystem.CheckSpool() != nil {
		parent = os.TempDir()
	}
	dir, err := os.MkdirTemp(parent, dirPrefix)
	if err != nil {
		return err
	}
	return errors.Join(use(dir), safepath.RemoveAll(dir))
}

// readiness avoids the usual waits, because the sample file is known to be complete.
func (t testbed) readiness() intake.Config {
	if !t.fileSystem.IsLocal() { // an SMB client keeps a closed file open for some seconds
		return intake.Config{Ready: intake.Rename}
	}
	return intake.Config{Settle: time.Nanosecond, SettleUnseen: time.Nanosecond}
}

// moveSample sends a file through an outbox in dir. archive may be "".
func (t testbed) moveSample(ctx context.Context, dir, archive string) error {
	if err := writeSample(dir); err != nil {
		return err
	}
	box, err := outbox.Open(ctx, outbox.Config{Dir: dir, Archive: archive, Config: t.readiness(), OpenDir: t.OpenDir})
	if err != nil {
		return err
	}
	err = awaitSample(ctx, box, func() (intake.Stats, error) {
		_, err := box.Pick(ctx, 1, admit)
		return box.Stats().Stats, err
	})
	return errors.Join(err, box.Close())
}

// copySample copies a file from the check's directory through an outbox in stateDir.
func (t testbed) copySample(ctx context.Context, stateDir string) error {
	if err := writeSample(t.dir); err != nil {
		return err
	}
	copies := copydir.NewCopies()
	box, err := outbox.Open(ctx, outbox.Config{Dir: stateDir, Observer: copies})
	if err != nil {
		return err
	}
	unknown := func(string) string { return "" }
	emptyInbox := func(context.Context, string, []spool.Candidate) (spool.Matches, error) {
		return spool.Matches{IsFresh: true}, nil
	}
	copier := copydir.New(copydir.Config{
		Dir:         t.dir,
		Intake:      t.readiness(),
		Outbox:      box,
		Copies:      copies,
		Enqueue:     box.Enqueue,
		BufferBytes: 1 << 20,
		OpenSource:  t.OpenDir,
		OpenOutbox:  disk.Open,
		Logger:      slog.New(slog.DiscardHandler),
		TakeOver:    emptyInbox,
		Verify:      emptyInbox,
		MountPoint:  unknown,
		Origin:      unknown,
		MountsBelow: func(string) []string { return nil },
	}, copydir.Routes{Admit: admit, Targets: map[string][]string{sampleQueue: {sampleQueue}}})
	ctx, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { copier.Run(ctx) })
	err = awaitSample(ctx, box, func() (intake.Stats, error) {
		status := copier.Status()
		return status.Stats, status.Err
	})
	stop()
	running.Wait()
	return errors.Join(err, box.Close())
}

func writeSample(dir string) error {
	f, err := safepath.OpenFile(filepath.Join(dir, sampleName), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(sampleContent)
	return errors.Join(err, f.Close())
}

// awaitSample calls poll until the sample file is queued, and then acts as its inbox.
func awaitSample(ctx context.Context, box *outbox.Outbox, poll func() (intake.Stats, error)) error {
	queue, err := box.Queue(sampleQueue)
	if err != nil {
		return err
	}
	var backoff retry.Backoff
	for end := time.Now().Add(sendTimeout); ; time.Sleep(backoff.Next(retry.Poll)) {
		stats, pollErr := poll()
		items, err := queue.Dequeue(ctx, 1)
		switch err := errors.Join(pollErr, err, ctx.Err()); {
		case err != nil:
			return err
		case len(items) > 0:
			return deliverSample(ctx, queue, items[0])
		case len(stats.Rejected) > 0 || time.Now().After(end):
			return fmt.Errorf("a file was not sent: %s", waitReason(stats))
		}
	}
}

func waitReason(stats intake.Stats) string {
	for why := range stats.Rejected {
		return why.Text
	}
	for why := range stats.Waiting {
		return why.Text
	}
	return fmt.Sprintf("it was not queued within %v", sendTimeout)
}

func deliverSample(ctx context.Context, queue *outbox.Queue, item outbox.Item) error {
	f, err := queue.Open(item)
	if err != nil {
		return err
	}
	got, err := io.ReadAll(io.NewSectionReader(f, 0, item.Size))
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if string(got) != sampleContent {
		return fmt.Errorf("a file was sent with the content %q, not %q", got, sampleContent)
	}
	errs, err := queue.Finish(ctx, []outbox.Item{item})
	return errors.Join(append(errs, err)...)
}
