package inbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Follow checks the inbox's path and disk, and returns the inbox to use from now on.
//
// If the directories are unchanged, it returns the same Inbox. It also does so if nothing is at the
// path, or if [Config.CheckPath] fails. The inbox then rejects files, and Stats gives the reason.
//
// If another directory is at the path, or directories in .relay were removed, Follow closes this
// Inbox and opens a new one. The new inbox imports the record of deliveries, so nothing is
// published twice. With [Config.AcknowledgeProcessed] it imports only the watermarks, so that senders
// deliver their retained files again. After an error, no inbox accepts files; call Follow again.
//
// If a symbolic link has replaced the directory, only a restart follows the link, as for outboxes and archives. A link
// that existed at startup may be pointed elsewhere. On Linux, every link must also pass the rule of package safepath.
// On other systems, the restart is the only protection against a user who can write to the parent directory.
//
// Follow also reopens the inbox if its directory has a new setgid group or default ACL.
//
// The caller must close the inbox that Follow returned last.
func (in *Inbox) Follow(ctx context.Context) (*Inbox, error) {
	if in.phase == running {
		err := in.checkPath()
		switch {
		case err == nil && in.Err() == nil && in.dirs.inheritanceChanged():
			in.log.Info("the group or default ACL of the inbox directory has changed; reopening the inbox")
		case err == nil:
			in.restoreLedgerID()
			in.checkDisk()
			return in, nil
		case !errors.Is(err, disk.ErrReplaced):
			in.publisher.fail(err)
			return in, nil
		default:
			in.log.Info("inbox directory was replaced; switching to the new directory", "err", err)
		}
		in.stop()
	} else if err := in.cfg.CheckPath(false); err != nil {
		in.setCause(err)
		return in, err
	}
	next, err := in.openNext(ctx)
	if err != nil {
		cause := fmt.Errorf("cannot use the directory that replaced the inbox: %w", err)
		if errors.Is(err, spool.ErrLocked) { // it may be another inbox of this node that was moved
			cause = &spool.RemedyError{Err: cause, Remedy: message.Of("restore the previous directory")}
		}
		in.setCause(cause)
		return in, err
	}
	if in.phase == stopped { // otherwise openNext released it, because the inbox directory is the same
		in.retire(in.cfg.Dir)
	}
	return next, in.release()
}

// OpenMoved is like Open for an inbox that was last open at formerDir. It completes the interrupted
// publications there and imports the record of deliveries, so nothing is published twice. Unread
// files stay in formerDir. The import is durable when OpenMoved returns, and may be repeated. With
// [Config.AcknowledgeProcessed], only the watermarks are imported, as in [Inbox.Follow].
//
// If formerDir cannot be opened, the error is a [spool.RemedyError] that does not wrap the cause.
// Open documents the other errors.
func OpenMoved(ctx context.Context, cfg Config, formerDir string) (*Inbox, error) {
	here, err := os.Stat(cfg.Dir)
	there, formerErr := os.Stat(formerDir)
	isSameDir := err == nil && formerErr == nil && os.SameFile(here, there)
	if err != nil || isSameDir {
		return Open(ctx, cfg)
	}
	cfg = cfg.withDefaults()
	cfg.Dir, err = filepath.Abs(cfg.Dir)
	if err != nil {
		return nil, err
	}
	formerCfg := cfg
	formerCfg.Dir = formerDir
	formerCfg.WasAway = false
	formerCfg.AcknowledgeProcessed = cfg.AcknowledgeProcessed && !lacksTags(formerDir) // that may be the reason for the move
	former, err := Open(ctx, formerCfg)
	if err != nil {
		return nil, FormerDirError(formerDir, err)
	}
	former.stop()
	next, err := open(ctx, cfg, former)
	if err != nil {
		return nil, errors.Join(err, former.release())
	}
	former.retire(cfg.Dir)
	if err := former.release(); err != nil { // the import is complete
		former.log.Debug("cannot close the former inbox directory cleanly", "err", err)
	}
	return next, nil
}

// FormerDirError reports that the former directory of a moved inbox is unusable. The result does not
// wrap the cause, which says nothing about the new directory.
func FormerDirError(formerDir string, cause error) error {
	if known, ok := errors.AsType[*spool.RemedyError](cause); ok {
		cause = known.Err
	}
	return &spool.RemedyError{
		Err: fmt.Errorf("cannot import the record of delivered files from the inbox's former directory: %s", cause.Error()),
		Remedy: message.Format("let the node read and write %s until the inbox is open (under systemd, keep it in ReadWritePaths), "+
			"or rename or unmount that directory to continue without the record: files that were delivered before may then be published again", formerDir),
	}
}

// checkPath is dirs.checkInPlace, except that a rejection by Config.CheckPath takes precedence.
func (in *Inbox) checkPath() error {
	err := in.dirs.checkInPlace()
	if err == nil {
		return nil
	}
	return cmp.Or(in.cfg.CheckPath(in.countUnread(1) > 0), err)
}

// retire cleans up a stopped inbox whose successor is open at nextDir.
func (in *Inbox) retire(nextDir string) {
	in.logUnreadFiles(nextDir)
	if err := in.dropParts(); err != nil {
		in.log.Debug("cannot remove partial uploads from the former inbox directory", "err", err)
	}
}

// openNext opens what is at the path now.
func (in *Inbox) openNext(ctx context.Context) (*Inbox, error) {
	if in.phase == stopped && disk.CheckPathLeadsTo(in.dirs.openDir, in.dirs.relay.Path(), in.dirs.relay) == nil {
		// .relay is the same directory as before. The new inbox needs the same lock and ledger.
		if err := in.release(); err != nil {
			return nil, err
		}
	}
	return open(ctx, in.cfg, in)
}

// restoreLedgerID restores a missing ledger-id. An error is only logged, because the ledger may be
// in the middle of being reopened, and the next Follow tries again.
func (in *Inbox) restoreLedgerID() {
	if in.index.unavailableErr() != nil {
		return
	}
	if err := in.ledger.Load().restoreID(in.dirs.relay); err != nil {
		in.log.Debug("cannot check or restore the ledger-id file", "err", err)
	}
}

// countUnread counts up to limit files in the open directory, as far as it can be read.
func (in *Inbox) countUnread(limit int) (left int) {
	_ = disk.Each(in.dirs.root, func(e disk.Entry) error {
		if !strings.HasPrefix(e.Name, ".") {
			left++
		}
		if left == limit {
			return fs.SkipAll
		}
		return nil
	})
	return left
}

// logUnreadFiles logs how many unread files remain in the former inbox directory.
func (in *Inbox) logUnreadFiles(nextDir string) {
	left := in.countUnread(math.MaxInt)
	if left == 0 {
		return
	}
	remedy := fmt.Sprintf("process the files where they are, or move them to %s", nextDir)
	if in.cfg.AcknowledgeProcessed {
		remedy = fmt.Sprintf("senders deliver the files that they retain to %s again; move only the other files there, such as those from curl", nextDir)
	}
	in.log.Warn("unread files remain in the former inbox directory", "files", left, "path", disk.CurrentPath(in.dirs.root), "remedy", remedy)
}

// dropParts removes the partial uploads from the former inbox directory. Their senders start again
// in the new directory, and nothing else would free the space.
func (in *Inbox) dropParts() error {
	l := in.ledger.Load()
	now := in.cfg.seams.now()
	if err := in.confirmLedger(); err != nil {
		return err
	}
	return disk.Each(in.dirs.stage, func(e disk.Entry) error {
		if strings.HasPrefix(e.Name, heldPrefix) { // the last result of its run fails at the new directory
			return disk.RemoveIfExists(in.dirs.stage, e.Name)
		}
		k, ours := parseStageName(e.Name)
		if !ours {
			return nil
		}
		_, state, err := l.find(k, now) // the index does not reflect a commit in doubt
		if err != nil || state != rowNone {
			return err // the file may be complete and prepared
		}
		return disk.RemoveIfExists(in.dirs.stage, e.Name)
	})
}
