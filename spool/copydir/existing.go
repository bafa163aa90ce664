package copydir

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// ErrUnreadableDir is returned when Survey or SkipExisting has covered everything except some subdirectories.
var ErrUnreadableDir = errors.New(intake.UnreadableDir.Text)

// Existing selects the files that a directory has when it is set up.
type Existing struct {
	Dir string
	intake.Selection
	// Before, unless zero, selects only the files with an earlier modification time.
	Before time.Time
	// Own has the entries that the node leaves out as its own. It may be nil.
	Own *disk.Own

	isHiddenOptional bool // an unreadable hidden directory is no error
}

// Survey returns the number and the total size of the files that would be sent.
func Survey(ctx context.Context, in Existing) (files int, bytes int64, err error) {
	err = in.each(ctx, func(v remote.Version) error {
		if in.sends(v.Name) {
			files++
			bytes += v.Size
		}
		return nil
	})
	return files, bytes, err
}

// SendExisting writes a log in which no file is sent or skipped yet. The caller stores it at LogPath.
func SendExisting(w io.Writer) error { return ledger.WriteEmpty(w) }

// SkipExisting writes a log in which the present files are skipped. The caller stores it at LogPath, unless a log exists.
// The log covers the whole tree, with the files that the patterns leave out, so other settings do not send them later.
// It lacks the content of excluded directories, which are never read.
func SkipExisting(ctx context.Context, in Existing, w io.Writer) error {
	needsAll := in.Subdirectories
	in.Subdirectories = true
	in.isHiddenOptional = !in.Tree
	in.Tree = true
	log := ledger.NewSkipWriter(w)
	err := in.each(ctx, log.Skip)
	if isTolerated := !needsAll && errors.Is(err, ErrUnreadableDir); err != nil && !isTolerated {
		return err
	}
	return log.Flush()
}

// sends reports whether the copier would send a file.
func (in Existing) sends(name string) bool {
	in.IsCopied = true
	return in.Sends(name)
}

// each also visits the files for which sends is false.
func (in Existing) each(ctx context.Context, visit func(remote.Version) error) error {
	dir, err := in.Own.Wrap(disk.Open)(in.Dir)
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }() // it was only read
	enter := func(name string) bool { return in.Subdirectories && !in.Excludes(name, true) }
	var unreadable string
	err = Source{Tree: disk.NewTree(dir), IsTree: in.Tree}.List(ctx, enter, func(page []remote.Entry) error {
		for _, e := range page {
			if isOptional := in.isHiddenOptional && spool.IsHidden(e.Name); e.Kind == remote.Unlisted && !isOptional {
				unreadable = e.Name
			}
			isTooNew := !in.Before.IsZero() && !e.ModTime.Before(in.Before.Truncate(time.Second))
			if e.Kind == remote.Regular && !isTooNew && in.isSkippable(e.Name) {
				if err := visit(e.Version); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if errors.Is(err, remote.ErrPartial) && unreadable == "" {
		return nil
	}
	if errors.Is(err, remote.ErrPartial) {
		return UnenteredError{unreadable}
	}
	return err
}

// isSkippable reports whether a file is complete, and would be sent with other patterns or another readiness mode.
func (in Existing) isSkippable(name string) bool {
	in.IsCopied = true
	verdict := in.WithoutPatterns().Judge(intake.Entry{Name: name})
	return verdict.Decision == intake.Send || verdict.Reason == intake.AwaitsDirRename || verdict.Reason == intake.DoneFlag
}

// UnenteredError is the ErrUnreadableDir of one directory, which may also be too deep.
type UnenteredError struct{ Dir string }

func (e UnenteredError) Error() string {
	return fmt.Sprintf("%q %s", e.Dir, intake.Unentered(e.Dir).Text)
}

// Unwrap returns ErrUnreadableDir.
func (e UnenteredError) Unwrap() error { return ErrUnreadableDir }

// IsTooDeep reports whether the directory is beyond [spool.MaxDepth].
func (e UnenteredError) IsTooDeep() bool { return intake.Unentered(e.Dir) == intake.TooDeep }
