package each

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	// minPartBytes and maxParts determine File.PartBytes, within the limits of S3. They are part of the
	// fingerprint, so they must never change.
	minPartBytes = 8 << 20
	maxParts     = 10_000
	// quickTries is how often one attempt calls the destination after transient failures. It hides a
	// connection that broke while it was idle.
	quickTries = 3
)

// send is the attempt of a runner that has a destination. It returns the fingerprint of the file,
// which stays locked until finishSending.
func (r *runner) send(in *input, res *Result) (v verdict, end commandResult, fingerprint string) {
	ctx := in.kill
	if r.cfg.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.cfg.Timeout)
		defer cancel()
	}
	acceptsOthers := r.failed.acceptedSinceRejection(ctx, in.path, r.cfg.To)
	fingerprint, err := r.deliverFile(ctx, in, res)
	end = commandResult{err: err, cause: remote.CauseOf(err)}
	res.failure, _ = errors.AsType[*remote.Failure](err)
	switch {
	case err == nil:
		return verdictDone, end, fingerprint
	case end.cause == remote.Rejected || end.cause == remote.InDoubt: // even after a timeout, a file in doubt must not be repeated
		return verdictRejected, end, fingerprint
	case ctx.Err() != nil && in.kill.Err() == nil:
		res.timedOut = true
		res.failure = &remote.Failure{Reason: fmt.Sprintf("the upload did not finish within --timeout %s", r.cfg.Timeout), Remedy: "check the server and the link, or raise --timeout"}
		return verdictFailed, commandResult{err: errors.New(res.failure.Reason), timeout: true}, fingerprint
	case mayConcernFile(err) && acceptsOthers && res.failure.MayBeDelivered:
		end.cause = remote.InDoubt
		return verdictRejected, end, fingerprint
	case mayConcernFile(err) && acceptsOthers:
		end.cause = remote.Rejected
		return verdictFailed, end, fingerprint
	case mayConcernFile(err):
		res.isUndecided = true
		return verdictUndecided, end, fingerprint
	case end.cause == remote.Busy:
		return verdictTempFailure, end, fingerprint
	case end.cause == remote.Conflict || end.cause == remote.Damaged || end.cause == unreadable:
		return verdictFailed, end, fingerprint
	}
	return verdictBlocked, end, fingerprint
}

// unreadable is the cause for an input that cannot be read. It uses up an attempt.
const unreadable remote.Cause = "unreadable"

func unreadableFailure(err error) error {
	return &remote.Failure{Cause: unreadable, Reason: "cannot read the file: " + disk.RootCauseText(err), Remedy: "check its permissions and the disk of the inbox"}
}

// deliverFile reads an input, locks its fingerprint, and uploads it. The fingerprint is "" if it is not locked.
func (r *runner) deliverFile(ctx context.Context, in *input, res *Result) (fingerprint string, err error) {
	// The claim must be durable before the input is removed. An upload cannot crash the machine, so it
	// need not wait for that.
	claimed := make(chan error)
	go func() { claimed <- in.dir.Sync() }()
	defer func() { err = cmp.Or(err, <-claimed) }()
	content, err := in.dir.Open(in.name)
	if err != nil {
		return "", unreadableFailure(err)
	}
	defer func() { _ = content.Close() }() // opened for reading
	in.setTag(content.Tag())
	f, err := describe(ctx, in.path, advancingFile{content, in.task})
	if err != nil {
		return "", unreadableFailure(err)
	}
	f.Name = publicName(in.path, r.cfg.Ordered)
	r.store.sent.lock(f.Fingerprint)
	f.Progress, err = r.store.sent.load(f.Fingerprint)
	if err != nil {
		return f.Fingerprint, err
	}
	f.Saver = func(p remote.Progress) error { return r.store.sent.save(f.Fingerprint, in.path, p) }
	res.PublishedAs, err = r.deliverWithQuickTries(ctx, f)
	return f.Fingerprint, err
}

// deliverWithQuickTries calls the destination up to quickTries times. A silent server takes minutes to
// fail each call, so the node sees the first failure already.
func (r *runner) deliverWithQuickTries(ctx context.Context, f *remote.File) (as string, err error) {
	var blocker connector.Blocker
	defer r.status.set(&blocker, connector.Blocker{})
	var pauses retry.Backoff
	for try := 1; ; try++ {
		began := time.Now()
		resumes := f.Progress != remote.Progress{}
		as, err = r.cfg.To.Deliver(ctx, f)
		if err == nil && !resumes { // a resumed delivery may have written nothing
			r.failed.recordAccepted(began)
		}
		cause := remote.CauseOf(err)
		mayPassSoon := cause.IsTransient() && !mayConcernFile(err)
		isStopping := ctx.Err() != nil || r.ctx.Err() != nil
		if !mayPassSoon || isStopping || try == quickTries {
			return as, err
		}
		if cause != remote.Busy {
			r.status.set(&blocker, connector.BlockerOf(err))
		}
		await.Sleep(ctx, r.cfg.seams.nextPause(&pauses))
	}
}

// finishSending removes the record of a file that needs it no longer, and unlocks its fingerprint.
// The record of a dead letter stays, so that `dead retry` does not duplicate the file. A file in doubt
// is the exception, because the operator retries it in order to send it again.
func (r *runner) finishSending(fingerprint string, settled bool, outcome Outcome, cause remote.Cause) {
	if fingerprint == "" {
		return
	}
	defer r.store.sent.unlock(fingerprint)
	isInDoubt := outcome == DeadLettered && cause == remote.InDoubt
	if settled && (outcome == Done || isInDoubt) {
		r.retryUntilDone(func() error { return r.store.sent.remove(fingerprint) })
	}
}

// advancingFile counts each read of an input as progress. A destination reads only as fast as it can send.
type advancingFile struct {
	disk.File
	task *connector.Task
}

func (f advancingFile) ReadAt(p []byte, offset int64) (int, error) {
	f.task.Advance()
	return f.File.ReadAt(p, offset)
}

var hashBuffers = sync.Pool{New: func() any { return new([128 << 10]byte) }}

// describe reads a file once to compute its digests and its fingerprint.
func describe(ctx context.Context, path string, content disk.File) (*remote.File, error) {
	st := content.Opened()
	f := &remote.File{Size: st.Size, Content: content, PartBytes: minPartBytes}
	for f.PartBytes*maxParts < f.Size {
		f.PartBytes *= 2
	}
	f.Digests = make([][32]byte, max(1, (f.Size+f.PartBytes-1)/f.PartBytes))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(min(4, runtime.GOMAXPROCS(0)))
	for i := range f.Digests {
		g.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			buf := hashBuffers.Get().(*[128 << 10]byte)
			h := sha256.New()
			defer hashBuffers.Put(buf)
			_, err := io.CopyBuffer(h, f.Part(i), buf[:])
			h.Sum(f.Digests[i][:0])
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	text := fmt.Appendf(nil, "bucket-relay fingerprint 1\n%s\n%d\n", path, st.MTime.UnixNano())
	for _, digest := range f.Digests {
		text = append(text, digest[:]...)
	}
	sum := sha256.Sum256(text)
	f.Fingerprint = hex.EncodeToString(sum[:])
	return f, nil
}

// checkState says whether a runner may give files to its destination.
type checkState int

const (
	checked      checkState = iota // also the state of a runner without a destination
	neverChecked                   // no check has succeeded yet
	checkNeeded                    // a delivery has blocked all files or timed out
	checkFailed                    // a check or a login has failed, after an earlier check had succeeded
)

// fail records a failed check or login.
func (c *checkState) fail() {
	if *c != neverChecked {
		*c = checkFailed
	}
}

// checkDestination checks the destination while no attempt runs. The first successful check also
// removes the records whose files no longer exist.
func (r *runner) checkDestination(first bool) Result {
	if err := r.cfg.To.Check(r.ctx); err != nil {
		return failedCheck(err)
	}
	if first {
		if err := r.removeOrphanedRecords(); err != nil {
			return failedCheck(err)
		}
	}
	return Result{isCheck: true}
}

func failedCheck(err error) Result {
	failure, _ := errors.AsType[*remote.Failure](err)
	return Result{isCheck: true, blockErr: err, blocker: connector.BlockerOf(err), failure: failure}
}

// recordCheck pauses all files after a failed check. A successful check ends the pause only if a check
// has caused it, because a server with a full disk can pass the check.
func (r *runner) recordCheck(res Result) {
	switch {
	case r.ctx.Err() != nil:
	case res.isRejectedLogin():
		r.recordRejectedLogin(res)
	case res.blockErr != nil:
		r.check.fail()
		r.pause.begin(res.blockErr, res.blocker)
	case r.check == checkNeeded:
		r.check = checked
	default:
		r.check = checked
		r.pause.end()
	}
}

func mayConcernFile(err error) bool {
	f, ok := errors.AsType[*remote.Failure](err)
	return ok && f.MayConcernFile
}

func (res Result) isRejectedLogin() bool {
	return res.failure != nil && res.failure.CredentialsChanged != nil
}

func (r *runner) recordRejectedLogin(res Result) {
	r.pause.beginLoginWait(res.failure)
	r.check.fail()
}

// suspectServer acts on a rejection for which either the file or the server may be at fault.
func (r *runner) suspectServer(s suspicion, f *remote.Failure) {
	switch s {
	case rejectedOnce:
	case rejectedAgain:
		r.pause.showBlocker(connector.BlockerOf(f))
	case rejectsAll:
		r.pause.begin(fmt.Errorf("the server has rejected %d files in a row: %w", outageFiles, f), connector.BlockerOf(f))
		r.check = checkNeeded
	}
}

// sentRecords stores the Progress of deliveries and locks their fingerprints. It is safe for concurrent use.
type sentRecords struct {
	sentLog
	busy sync.Map // locked fingerprints, each with a channel that unlock closes
}

// lock waits until no other attempt has the fingerprint. Two copies of a file would share a record.
func (s *sentRecords) lock(fingerprint string) {
	for {
		other, taken := s.busy.LoadOrStore(fingerprint, make(chan struct{}))
		if !taken {
			return
		}
		<-other.(chan struct{})
	}
}

func (s *sentRecords) unlock(fingerprint string) {
	if done, ok := s.busy.LoadAndDelete(fingerprint); ok {
		close(done.(chan struct{}))
	}
}

// removeOrphanedRecords removes the records whose files are done or were removed, with their traces
// on the server. A failure on the server is reported, and the next start tries again.
func (r *runner) removeOrphanedRecords() error {
	records := r.store.sent.all()
	if len(records) == 0 {
		return nil
	}
	dead, err := r.deadInputs() // read before the inbox, to which `dead retry` may move a file
	if err != nil {
		return err
	}
	for _, rec := range records {
		if dead[rec.Input] {
			continue
		}
		if err := r.removeIfOrphaned(rec); err != nil {
			return err
		}
	}
	return nil
}

func (r *runner) removeIfOrphaned(rec sentRecord) error {
	if waiting, err := r.isWaiting(rec.Input); waiting || err != nil {
		return err
	}
	if err := r.cfg.To.Abandon(r.ctx, rec.Progress); err != nil {
		r.reportError(fmt.Errorf("cannot remove the unfinished upload of %q: %w", rec.Input, err))
		return nil
	}
	return r.store.sent.remove(rec.Fingerprint)
}

// deadInputs returns the paths of the dead letters that keep their records.
func (r *runner) deadInputs() (map[string]bool, error) {
	paths := map[string]bool{}
	return paths, DeadLetters{Inbox: r.cfg.Inbox}.Each(r.ctx, func(d Dead) error {
		paths[d.Name] = paths[d.Name] || d.Code != string(remote.InDoubt)
		return nil
	})
}

// isWaiting reports whether a file with the path is in the inbox or in backoff.
func (r *runner) isWaiting(path string) (bool, error) {
	if _, err := r.store.root.Stat(path); !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, spool.ErrUnsafe) {
		return true, err
	}
	found, err := Find(r.cfg.Inbox, path)
	return len(found) > 0, err
}
