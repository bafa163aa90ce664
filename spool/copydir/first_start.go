package copydir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/sidecar"
	"github.com/bucket-relay/bucket-relay/spool/sidecar/remote"
)

const firstStartName = "first"

// UnconfirmedError is the ErrLogLost of a first start about which the network could not be asked. The copier asks again.
type UnconfirmedError struct{ Err error }

func (e UnconfirmedError) Error() string {
	return fmt.Sprintf("no member has confirmed that this is the site's first start: %v", e.Err)
}

// Unwrap returns ErrLogLost.
func (e UnconfirmedError) Unwrap() error { return ErrLogLost }

// ProposeFirstStart lets the copier of a new outbox start despite a later [RequireLog], if it finds evidence that no file
// can repeat. replaced has the outboxes of the copied directories that have just left the configuration, and their logs
// are the evidence. If it is empty, [Config.IsFirstDevice] decides.
//
// ProposeFirstStart writes nothing if the outbox has a log, or is known to have lost it.
func ProposeFirstStart(outbox disk.Dir, replaced []string) (err error) {
	state, err := sidecar.DurableSub(outbox, stateName)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	for _, name := range []string{logName, needsLogFlag} {
		if _, err := state.Stat(name); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return disk.ReplaceFile(state, firstStartName, []byte(strings.Join(replaced, "\x00")), 0o640)
}

// checkStart is checkLog, but accepts a proposed first start that has evidence. A rejection is final.
func (c *Config) checkStart(ctx context.Context, state disk.Dir) error {
	if err := checkLog(state); !errors.Is(err, ErrLogLost) {
		return err
	}
	replaced, err := disk.ReadSmall(state, firstStartName, 1<<20)
	if errors.Is(err, fs.ErrNotExist) {
		return ErrLogLost
	}
	if err != nil {
		return err
	}
	isFirst, err := c.isFirstStart(ctx, state, string(replaced))
	if err != nil || isFirst {
		return err
	}
	return cmp.Or(removeFirstStart(state), ErrLogLost)
}

// removeFirstStart durably withdraws a proposal, so that it never excuses a later loss of the log.
func removeFirstStart(state disk.Dir) error {
	if _, err := state.Stat(firstStartName); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := state.Remove(firstStartName); err != nil {
		return err
	}
	return state.Sync()
}

// isFirstStart examines a proposal. replaced is the content of its file. A directory that has only moved inherits its log.
func (c *Config) isFirstStart(ctx context.Context, state disk.Dir, replaced string) (bool, error) {
	if replaced == "" {
		return c.askNetwork(ctx)
	}
	for outbox := range strings.SplitSeq(replaced, "\x00") {
		previous := newLedger(nil)
		if err := c.readLogOf(outbox, previous.apply); err != nil {
			c.Logger.Warn("cannot read the record of the previous copied directory", "path", outbox, "err", err)
			return false, nil
		}
		isMoved, err := c.hasRecordedFile(ctx, previous)
		if err != nil {
			return false, err
		}
		if isMoved {
			return true, c.inheritLog(state, outbox)
		}
	}
	return true, nil
}

// inheritLog copies the log of another outbox. The queues stay there, so the copier continues as after a restore.
func (c *Config) inheritLog(state disk.Dir, outbox string) error {
	log, err := replaceLog(state, func(log *logFile) error {
		var writeErr error
		readErr := c.readLogOf(outbox, func(t *transaction) {
			if writeErr != nil {
				return
			}
			writeErr = log.append(t)
		})
		return errors.Join(readErr, writeErr)
	})
	if err != nil {
		return err
	}
	c.Logger.Info("the copied directory has moved, and keeps its record", "dir", c.Dir)
	return log.file.Close()
}

func (c *Config) askNetwork(ctx context.Context) (bool, error) {
	if c.IsFirstDevice == nil {
		return false, nil
	}
	isFirst, err := c.IsFirstDevice(ctx)
	if err != nil {
		return false, UnconfirmedError{err}
	}
	return isFirst, nil
}

// readLogOf visits the transactions in the log of another outbox, and changes nothing there.
func (c *Config) readLogOf(outbox string, visit func(*transaction)) error {
	dir, err := c.OpenOutbox(outbox)
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }() // it was only read
	state, err := dir.Sub(stateName, false)
	if err != nil {
		return err
	}
	defer func() { _ = state.Close() }() // it was only read
	log, err := state.Open(logName)
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }() // it was only read
	return eachTransaction(io.NewSectionReader(log, 0, log.Opened().Size), visit)
}

// hasRecordedFile reports whether the copied directory has a file with the name and the stamp of a record. Only the
// recorded file itself has that stamp, so the directory has only got another path.
func (c *Config) hasRecordedFile(ctx context.Context, l *ledger) (bool, error) {
	dir, err := c.OpenSource(c.Dir)
	if err != nil {
		return false, SourceError{err}
	}
	defer func() { _ = dir.Close() }() // it was only read
	enter := func(name string) bool { return c.Intake.Subdirectories && !c.Intake.Excludes(name, true) }
	err = Source{Tree: disk.NewTree(dir), IsTree: c.Intake.Tree}.List(ctx, enter, func(page []remote.Entry) error {
		for _, e := range page {
			r := l.records.get(sumOf(e.Name))
			if r != nil && !spool.IsDirectory(e.Name) && r.Stamp.String() == e.ETag {
				return fs.SkipAll
			}
		}
		return nil
	})
	switch {
	case errors.Is(err, fs.SkipAll):
		return true, nil
	case err == nil, errors.Is(err, remote.ErrPartial): // a pass reports the unreadable directories
		return false, nil
	}
	return false, SourceError{err}
}
