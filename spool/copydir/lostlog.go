package copydir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const (
	needsLogFlag = "needs-log"
	// NeedsLogPath is the path in an outbox of the flag file that distinguishes a lost log from a first start.
	NeedsLogPath = stateName + "/" + needsLogFlag
)

// ErrLogLost is the [Status.Err] of a copier that cannot know which files were sent or skipped. It continues when the log
// is restored, or is replaced by the result of [SkipExisting] or [SendExisting].
var ErrLogLost = errors.New("the record of copied files is missing")

// RequireLog durably prevents the copier of an outbox from starting without a log. It writes nothing if the log exists.
func RequireLog(outbox disk.Dir) error {
	state, err := connector.DurableSub(outbox, stateName)
	if err != nil {
		return err
	}
	_, err = state.Stat(logName)
	if errors.Is(err, fs.ErrNotExist) {
		err = writeNeedsLogFlag(state)
	}
	return errors.Join(err, state.Close())
}

func writeNeedsLogFlag(state disk.Dir) error {
	if _, err := state.Stat(needsLogFlag); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return disk.ReplaceFile(state, needsLogFlag, nil, 0o640)
}

// checkLog returns ErrLogLost if the state directory has the flag file needs-log but no log.
func checkLog(state disk.Dir) error {
	if _, err := state.Stat(logName); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	switch _, err := state.Stat(needsLogFlag); {
	case err == nil:
		return ErrLogLost
	case errors.Is(err, fs.ErrNotExist):
		return nil
	default:
		return err
	}
}

const firstStartName = "first"

// UnconfirmedError is the ErrLogLost of a first start about which the network could not be asked. The copier asks again.
type UnconfirmedError struct{ Err error }

func (e UnconfirmedError) Error() string {
	return fmt.Sprintf("no member has confirmed that this is the site's first start: %v", e.Err)
}

// Unwrap returns ErrLogLost.
func (e UnconfirmedError) Unwrap() error { return ErrLogLost }

// ProposeFirstStart lets the copier of a new outbox start despite a later [RequireLog], if [Config.IsFirstDevice] shows
// that no file can repeat.
//
// ProposeFirstStart writes nothing if the outbox has a log, or is known to have lost it.
func ProposeFirstStart(outbox disk.Dir) (err error) {
	state, err := connector.DurableSub(outbox, stateName)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	for _, name := range []string{logName, needsLogFlag} {
		if _, err := state.Stat(name); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return writePaths(state, firstStartName)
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
	if len(replaced) > 0 { // NewPath cannot move another outbox into an open one
		return ErrLogLost
	}
	isFirst, err := c.askNetwork(ctx)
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

// Repeats returns the sorted names of the present files that a new outbox sends if it gets a log of the given time. It
// reads no file, so sizes and modification times decide which files have changed.
func Repeats(ctx context.Context, in Existing, log []byte, saved time.Time) (names []string, _ error) {
	records, unsettled, err := ledger.ReadBackup(log)
	if err != nil {
		return nil, err
	}
	err = in.each(ctx, func(v remote.Version) error {
		r := records.Get(ledger.SumOf(v.Name))
		isDelivered := r.Exists() && !r.IsOwed() && !unsettled[v.Name]
		isDue := !isDelivered || looksChanged(r, v, saved)
		if isDue && in.sends(v.Name) {
			names = append(names, v.Name)
		}
		return nil
	})
	slices.Sort(names)
	return names, err
}

// looksChanged does not rely on the stamp alone, because restoring a directory changes all stamps.
func looksChanged(r ledger.Record, v remote.Version, since time.Time) bool {
	isTouched := v.ETag != r.Stamp.String() && !v.ModTime.Before(since)
	return isTouched || v.Size != r.Size
}
