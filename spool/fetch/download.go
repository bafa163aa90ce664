package fetch

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/remote"
)

const (
	// checkpointBytes is how much of a download a kill or a power cut can cost, unless the disk is slower
	// than the link. The syncs also keep the last one short.
	checkpointBytes = 32 << 20
	// largeShare defines a large file as a share of checkpointBytes: 1 MiB. A large file reports its progress, reserves
	// its space, and is resumed after a broken connection.
	largeShare = 32
)

// download is one attempt to stage a version. After begin, its goroutine owns it until done is closed.
type download struct {
	remote.Version
	staged   stagedFile
	done     chan struct{}
	err      error // nil if the staged file is whole, verified and durable
	advanced bool  // a later attempt can resume from a higher offset

	cfg     *Config
	dir     disk.Dir
	file    disk.File
	written int64
	syncing chan error // the result of the checkpoint in progress, which owns staged; nil without one
	syncsTo int64      // the offset of the last checkpoint that has begun
	diskErr error      // a write or sync has failed, so the file must not be synced again
}

func (d *download) isLarge() bool { return d.Size >= d.cfg.checkpointBytes/largeShare }

// begin opens the staged file. If resumes is set, it exists and is cut back to its durable part.
func (d *download) begin(s *store, resumes bool) (err error) {
	if resumes {
		if d.file, err = d.dir.Append(d.staged.name()); err != nil {
			return errors.Join(err, d.dir.Remove(d.staged.name())) // it may belong to another user
		}
		d.written = min(d.staged.synced, d.file.Opened().Size, d.Size)
		d.syncsTo = d.written
		err = d.file.Truncate(d.written) // a power cut may have left zeros after that offset
	} else if d.file, err = d.dir.Create(d.staged.name(), 0o666); err != nil { // the umask applies
		return err
	}
	if err == nil {
		err = d.reserveSpace()
	}
	if err != nil {
		err = cmp.Or(d.file.Close(), err)
		if d.written == 0 {
			err = cmp.Or(d.dir.Remove(d.staged.name()), err)
		}
		return err
	}
	if s.owner.isOther() {
		s.share(d.staged.name())
	}
	return nil
}

// reserveSpace keeps the download from filling the disk, which the node needs to claim and send files.
func (d *download) reserveSpace() error {
	space, err := d.dir.Space()
	if err != nil {
		return err
	}
	missing, reserve := d.Size-d.written, space.Reserve()
	remedy := "free up space on the disk of " + d.cfg.Out + ", or wait until the node has delivered the files there"
	if space.Shortage(reserve, min(missing, reserve)) != "" {
		return &remote.Failure{Cause: remote.Full, Reason: "the outbox's disk is full", Remedy: remedy}
	}
	if space.TotalBytes > 0 && missing > space.FreeBytes-reserve {
		return &remote.Failure{Cause: remote.Full, Reason: "the file is larger than the free space of the outbox's disk", Remedy: remedy, MayConcernFile: true}
	}
	if d.isLarge() {
		return d.file.Reserve(d.Size)
	}
	return nil
}

// read copies the remote file. It calls release when it needs the server no longer.
func (d *download) read(ctx context.Context, release func()) {
	defer close(d.done)
	var have *io.SectionReader
	from := d.written
	if from > 0 {
		have = io.NewSectionReader(d.file, 0, from)
	}
	err := d.cfg.Source.Read(ctx, d.Version, have, d)
	release()
	if err == nil && d.written != d.Size {
		err = remote.ErrChanged
	}
	if d.syncing != nil {
		d.endCheckpoint(<-d.syncing)
	}
	keeps := err == nil || d.isLarge() && d.written > 0 && !invalidatesContent(err)
	if keeps && d.diskErr == nil {
		d.diskErr = d.finish(err == nil)
	}
	closeErr := d.file.Close()
	if d.err = cmp.Or(d.diskErr, closeErr, err); !keeps || d.diskErr != nil || closeErr != nil {
		d.err = cmp.Or(d.dir.Remove(d.staged.name()), d.err)
		return
	}
	d.advanced = d.written > from
}

// invalidatesContent reports whether an error of remote.Source.Read makes the downloaded bytes useless.
func invalidatesContent(err error) bool {
	return isOutdated(err) || remote.CauseOf(err) == remote.Damaged
}

// isOutdated reports whether the remote file has changed or disappeared since its listing.
func isOutdated(err error) bool {
	return errors.Is(err, remote.ErrChanged) || errors.Is(err, remote.ErrGone)
}

// finish makes the downloaded bytes durable.
func (d *download) finish(isWhole bool) error {
	if isWhole {
		if err := d.file.SetTimes(localModTime(d.Version)); err != nil {
			return err
		}
	}
	if d.isLarge() { // it can be resumed even if its round ends before it is published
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
	if int64(len(p)) > d.Size-d.written { // the space was checked only for the listed size
		return 0, remote.ErrChanged
	}
	select {
	case err := <-d.syncing:
		d.endCheckpoint(err)
	default:
	}
	if d.diskErr == nil {
		n, d.diskErr = d.file.Write(p)
		d.written += int64(n)
	}
	if d.diskErr != nil {
		return n, d.diskErr
	}
	if d.syncing == nil && d.written-d.syncsTo >= d.cfg.checkpointBytes {
		result := make(chan error, 1)
		d.syncing, d.syncsTo = result, d.written
		go func() { result <- d.checkpoint(d.syncsTo) }() // read waits for it
	}
	if d.cfg.Progress != nil && d.isLarge() {
		d.cfg.Progress(d.Version, d.written)
	}
	return n, nil
}

func (d *download) endCheckpoint(err error) { d.syncing, d.diskErr = nil, cmp.Or(d.diskErr, err) }

// checkpoint syncs the file, and then puts the number of durable bytes into its name.
func (d *download) checkpoint(bytes int64) error {
	next := stagedFile{d.staged.id, bytes}
	if err := d.file.Sync(); err != nil || next == d.staged {
		return err
	}
	if err := d.dir.Rename(d.staged.name(), d.dir, next.name()); err != nil {
		return err
	}
	d.staged = next
	disk.Crash(disk.PointFetchCheckpoint)
	return d.dir.Sync()
}
