package fetch

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"math"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const (
	// checkpointBytes is how much of a download a kill or a power cut can cost, unless the disk is slower
	// than the link. The syncs also keep the last one short.
	checkpointBytes = 32 << 20
	// largeDivisor defines a large file as a fraction of checkpointBytes: 1 MiB. A large file reports its progress, reserves
	// its space, and is resumed after a broken connection.
	largeDivisor = 32
)

func (c *Config) largeBytes() int64 { return c.checkpointBytes / largeDivisor }

// canResume reports whether a download can continue a partial file. A file that has outgrown its listed size
// starts again, because the server may generate its content for each request.
func (c *Config) canResume(v remote.Version, file stagedFile) bool {
	return v.Size >= c.largeBytes() && file.synced > 0 && file.synced <= v.Size
}

// download is one attempt to stage a version. After begin, its goroutine owns it until done is closed.
type download struct {
	remote.Version // as it was listed
	staged         stagedFile
	isRetry        bool     // an earlier attempt has left the staged file
	lastDead       deadFile // the latest dead letter of this version, or zero

	done     chan struct{}
	err      error    // nil if the staged file is whole, verified and durable
	dead     deadFile // not zero if the staged file has become a dead letter
	advanced bool     // a later attempt can resume from a higher offset

	hasReceived atomic.Bool // bytes have arrived; any goroutine may read it

	cfg           *Config
	dir           disk.Dir
	file          disk.File
	isReplacement bool // file does not have the name of staged yet
	written       int64
	spaceFor      int64               // the length up to which the free space has been checked
	syncing       disk.BackgroundSync // a running checkpoint owns staged
	syncsTo       int64               // the offset of the last checkpoint that has begun
	diskErr       error               // a write or sync has failed, so the file must not be synced again
}

func (d *download) isLarge() bool { return d.Size >= d.cfg.largeBytes() }

// checkSpace keeps the download from filling the disk, which the node needs to claim and send files.
func (d *download) checkSpace() error {
	missing := d.Size
	if d.cfg.canResume(d.Version, d.staged) {
		missing -= d.staged.synced
	} else if d.staged.synced > d.Size { // an earlier attempt has shown that the listed size is wrong
		missing = d.staged.synced + d.cfg.largeBytes()
	}
	space, err := d.dir.Space()
	if err != nil {
		return err
	}
	reserve := space.Reserve()
	if space.Shortage(reserve, min(missing, reserve)) != "" {
		return &remote.Failure{Cause: remote.Full, Reason: "the outbox's disk is full", Remedy: d.spaceRemedy()}
	}
	if space.TotalBytes > 0 && missing > space.FreeBytes-reserve {
		return d.tooLarge()
	}
	d.spaceFor = d.Size
	return nil
}

// checkMoreSpace checks the space for n further bytes of a file that is longer than its listed size.
func (d *download) checkMoreSpace(n int64) error {
	space, err := d.dir.Space()
	if err != nil {
		return err
	}
	step := max(n, d.cfg.largeBytes())
	if space.TotalBytes > 0 {
		step = min(step, space.FreeBytes-space.Reserve())
	}
	if step < n {
		return d.tooLarge()
	}
	d.spaceFor = d.written + step
	return nil
}

func (d *download) tooLarge() error {
	return &remote.Failure{Cause: remote.Full, Reason: "the file is larger than the free space of the outbox's disk", Remedy: d.spaceRemedy(), MayConcernFile: true}
}

func (d *download) spaceRemedy() string {
	return "free up space on the disk of " + d.cfg.Out + ", or wait until the node has delivered the files there"
}

// begin opens the file that the download writes, and reserves its space. After an error, no file is open.
func (d *download) begin(s *store) error {
	if err := d.open(s); err != nil {
		return err
	}
	if !d.isLarge() {
		return nil
	}
	if err := d.file.Reserve(d.Size); err != nil {
		_ = d.close() // nothing was written
		return err
	}
	return nil
}

// open opens the staged file, and cuts it back to its durable part. If it cannot be resumed, the download writes a
// replacement instead. The earlier bytes then remain until the server sends the file again.
func (d *download) open(s *store) (err error) {
	if !d.isRetry {
		d.file, err = d.dir.Append(d.staged.name())
		return err
	}
	resumeErr := d.resume()
	if d.file == nil { // also after an error, because the staged file may belong to another user
		d.isReplacement = true
		d.file, err = s.createStaged(d.staged.replacementName())
		return err
	}
	if resumeErr != nil {
		_ = d.close() // nothing was written
	}
	return resumeErr
}

// resume sets d.file if the staged file can be continued.
func (d *download) resume() error {
	if !d.cfg.canResume(d.Version, d.staged) {
		return nil
	}
	file, err := d.dir.Append(d.staged.name())
	if err != nil {
		return err
	}
	d.file = file
	d.written = min(d.staged.synced, file.Opened().Size)
	d.syncsTo = d.written
	return file.Truncate(d.written) // a power cut may have left zeros after that offset
}

// replace gives the replacement the name of the staged file, unless it has that name.
func (d *download) replace() error {
	if !d.isReplacement {
		return nil
	}
	if err := d.rename(stagedFile{id: d.staged.id}); err != nil {
		return err
	}
	if err := d.dir.Rename(d.staged.replacementName(), d.dir, d.staged.name()); err != nil {
		return err
	}
	d.isReplacement = false
	return d.dir.Sync()
}

func (d *download) rename(to stagedFile) error {
	if to == d.staged {
		return nil
	}
	if err := d.dir.Rename(d.staged.name(), d.dir, to.name()); err != nil {
		return err
	}
	d.staged = to
	return nil
}

// close closes the file, and removes a replacement that was not used.
func (d *download) close() error {
	err := d.file.Close()
	if d.isReplacement {
		err = cmp.Or(err, d.dir.Remove(d.staged.replacementName()))
	}
	return err
}

// read copies the remote file. It calls release when it needs the server no longer.
func (d *download) read(ctx context.Context, release func()) {
	var have *io.SectionReader
	from := d.written
	if from > 0 {
		have = io.NewSectionReader(d.file, 0, from)
	}
	err := d.cfg.Source.Read(ctx, d.Version, have, d)
	release()
	d.diskErr = cmp.Or(d.diskErr, d.syncing.Wait())
	disk.Crash(disk.PointFetchRead)
	if d.diskErr == nil && (err == nil || errors.Is(err, remote.ErrDoubtful)) {
		d.diskErr = d.finish()
	} else if d.diskErr == nil && d.written > from && !invalidatesContent(err) {
		d.diskErr = d.suspend()
	}
	d.diskErr = cmp.Or(d.diskErr, d.close())
	if d.diskErr != nil {
		d.err = d.diskErr
		_ = d.rename(stagedFile{id: d.staged.id}) // the next attempt starts again, and diskErr is reported
		return
	}
	d.err = cmp.Or(d.settle(err, d.written > from), err)
}

// settle decides what becomes of the staged file after the given result of remote.Source.Read.
func (d *download) settle(result error, hasWritten bool) (err error) {
	switch {
	case result == nil:
		// Without this name, the file can still be published in this round. A later round would download it again.
		_ = d.rename(stagedFile{id: d.staged.id, isWhole: true})
		disk.Crash(disk.PointFetchWhole)
	case errors.Is(result, remote.ErrDoubtful) && d.repeatsDeadLetter():
		return cmp.Or[error](d.dir.Remove(d.staged.name()), &remote.Failure{
			Cause:  remote.Damaged,
			Reason: result.Error() + ", and has the same content as its dead letter",
			Remedy: "ask the partner to upload the file again" + excludeRemedy,
		})
	case errors.Is(result, remote.ErrDoubtful):
		return d.makeDead(doubtful)
	case errors.Is(result, remote.ErrGone) && d.isRetry: // the earlier attempt may have consumed it
		return d.makeDead(vanished)
	case errors.Is(result, remote.ErrChanged) && d.isRetry && !hasWritten: // the next listing decides
	case invalidatesContent(result), !d.isRetry && !hasWritten && !errors.Is(result, remote.ErrOpened):
		return d.dir.Remove(d.staged.name())
	default:
		d.advanced = hasWritten && d.cfg.canResume(d.Version, d.staged)
	}
	return nil
}

func (d *download) makeDead(cause deadCause) error {
	st, err := d.dir.Stat(d.staged.name())
	if err != nil {
		return err
	}
	dead, err := makeDead(d.dir, d.staged, cause)
	if err != nil {
		return err
	}
	d.dead = dead
	d.written = st.Size
	return d.dir.Sync()
}

// repeatsDeadLetter reports whether a dead letter has the downloaded content. A file that stays on the server and is
// always doubtful would otherwise add a dead letter in each round.
func (d *download) repeatsDeadLetter() bool {
	if d.lastDead == (deadFile{}) {
		return false
	}
	earlier := digestOf(d.dir, d.lastDead.name())
	return earlier != nil && bytes.Equal(earlier, digestOf(d.dir, d.staged.name()))
}

// digestOf returns the SHA-256 of a file, or nil if it cannot be read.
func digestOf(dir disk.Dir, name string) []byte {
	f, err := dir.Open(name)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }() // opened for reading
	digest := sha256.New()
	if _, err := io.Copy(digest, f); err != nil {
		return nil
	}
	return digest.Sum(nil)
}

// invalidatesContent reports whether an error of remote.Source.Read makes the downloaded bytes useless.
func invalidatesContent(err error) bool {
	return isOutdated(err) || remote.CauseOf(err) == remote.Damaged
}

// isOutdated reports whether the remote file has changed or disappeared since its listing.
func isOutdated(err error) bool {
	return errors.Is(err, remote.ErrChanged) || errors.Is(err, remote.ErrGone)
}

// finish makes a file durable that was read to its end.
func (d *download) finish() error {
	if err := d.replace(); err != nil { // the remote file may be empty
		return err
	}
	if d.isLarge() && d.written < d.Size {
		if err := d.file.Truncate(d.written); err != nil { // releases the reserved space
			return err
		}
	}
	if err := d.file.SetTimes(localModTime(d.Version)); err != nil {
		return err
	}
	return d.file.Sync()
}

// suspend makes the bytes of an interrupted download durable.
func (d *download) suspend() error {
	if d.isLarge() || d.written > d.Size {
		return d.checkpoint(d.written)
	}
	return d.file.Sync()
}

// localModTime returns the modification time for the local file. It replaces a remote time that is missing, or that
// a 32-bit system could not set.
func localModTime(v remote.Version) time.Time {
	if now := time.Now(); v.ModTime.Unix() <= 0 || v.ModTime.Unix() > max(math.MaxInt32, now.Unix()) {
		return now
	}
	return v.ModTime
}

// Write implements io.Writer. It syncs the file in the background from time to time.
func (d *download) Write(p []byte) (n int, err error) {
	if len(p) == 0 {
		return 0, nil
	}
	if int64(len(p)) > d.spaceFor-d.written {
		if err := d.checkMoreSpace(int64(len(p))); err != nil {
			return 0, err
		}
	}
	isSyncing := d.syncing.IsRunning()
	if !isSyncing {
		d.diskErr = cmp.Or(d.diskErr, d.syncing.Wait())
	}
	if d.diskErr == nil {
		d.diskErr = d.replace()
	}
	if d.diskErr == nil {
		n, d.diskErr = d.file.Write(p)
		d.written += int64(n)
	}
	if d.diskErr != nil {
		return n, d.diskErr
	}
	if !isSyncing && d.written-d.syncsTo >= d.cfg.checkpointBytes {
		d.syncsTo = d.written
		d.diskErr = d.syncing.Start(func() error { return d.checkpoint(d.syncsTo) })
	}
	d.cfg.task.Advance()
	d.hasReceived.Store(true)
	if d.cfg.Progress != nil && d.isLarge() {
		d.cfg.Progress(d.Version, d.written)
	}
	return n, nil
}

// checkpoint syncs the file, and then puts the number of durable bytes into its name.
func (d *download) checkpoint(bytes int64) error {
	next := stagedFile{id: d.staged.id, synced: bytes}
	if err := d.file.Sync(); err != nil || next == d.staged {
		return err
	}
	if err := d.rename(next); err != nil {
		return err
	}
	disk.Crash(disk.PointFetchCheckpoint)
	return d.dir.Sync()
}
