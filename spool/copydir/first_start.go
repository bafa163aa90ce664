package copydir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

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
