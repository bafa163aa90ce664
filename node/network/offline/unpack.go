package offline

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// Unpacked is the result of UnpackOutbox.
type Unpacked struct {
	Files   int `json:"files"`             // files returned to the outbox
	Renamed int `json:"renamed,omitempty"` // of Files: renamed because the name was in use
	Again   int `json:"again,omitempty"`   // of Files: some collectors may already have them
	Dead    int `json:"dead,omitempty"`    // dead letters that remain
}

// UnpackOutbox moves every queued file back into the outbox directory, for programs that do not
// know the queue directories, such as bucket-relay for Node.js. No node may have the outbox open. After an
// error or cancellation, the work may be partly done, and the caller should call it again.
func UnpackOutbox(ctx context.Context, dir string) (Unpacked, error) {
	// Check first that dir is an outbox. outbox.Unpack would make any directory one, even an inbox.
	_, err := os.Stat(filepath.Join(dir, ".relay", "spool-id"))
	if errors.Is(err, fs.ErrNotExist) {
		return Unpacked{}, fmt.Errorf("%s is not an outbox: it has no .relay/spool-id", dir)
	}
	if err != nil {
		return Unpacked{}, err
	}
	done, err := outbox.Unpack(ctx, outbox.Config{Dir: dir})
	if errors.Is(err, spool.ErrLocked) {
		return Unpacked{}, fmt.Errorf("outbox %s is in use by a node; stop that node first", dir)
	}
	return Unpacked(done), err
}
