package copydir

import (
	"errors"
	"io/fs"

	"github.com/bucket-relay/bucket-relay/spool/connector"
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
