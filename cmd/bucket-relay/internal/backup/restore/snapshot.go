package restore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network/offline"
)

// StandardStream is the file name that stands for standard input or output.
const StandardStream = "-"

// leaderWait is how long a restore waits for a network that has just been started.
const leaderWait = 10 * time.Second

// Snapshot restores a snapshot, and retries while the network has no working leader. Restoring
// it twice has the same result as restoring it once.
func Snapshot(ctx context.Context, to *httpapi.Client, snap []byte, force bool) error {
	deadline := time.Now().Add(leaderWait)
	return cli.PollUntil(ctx, func() (bool, error) {
		err := to.RestoreSnapshot(ctx, bytes.NewReader(snap), force)
		transient := errors.Is(err, httpapi.ErrNoLeader) || errors.Is(err, httpapi.ErrNoQuorum) || errors.Is(err, httpapi.ErrNotInNetwork)
		if transient && time.Now().Before(deadline) {
			return false, nil
		}
		return err == nil, err
	})
}

// ReadSnapshot reads and verifies the snapshot in a file, or on standard input for StandardStream.
func ReadSnapshot(c *cli.Call, name string) (snap []byte, info offline.SnapshotInfo, err error) {
	if name == StandardStream {
		snap, err = io.ReadAll(c.Stdin)
	} else {
		snap, err = os.ReadFile(name)
	}
	if err != nil {
		return nil, info, err
	}
	info, err = offline.InspectSnapshot(bytes.NewReader(snap))
	if err != nil {
		return nil, info, fmt.Errorf("%s: %w", name, err)
	}
	return snap, info, nil
}
