package connector

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Blocker is a cause that keeps a running connector from making progress. The zero value means none.
// Every client of the node may read it, so it contains neither a secret nor a command's output.
type Blocker struct {
	spool.Condition
	Cause remote.Cause // empty unless a server has failed
}

// NewBlocker returns a Blocker that is waiting if its cause is transient, and otherwise stuck. The node adds the code.
func NewBlocker(cause remote.Cause, reason, remedy string) Blocker {
	if cause.IsTransient() {
		return Blocker{spool.Waiting("", reason, remedy), cause}
	}
	return Blocker{spool.Stuck("", reason, remedy), cause}
}

// BlockerOf describes an error. An error without a known remedy counts as an error of the disk.
func BlockerOf(err error) Blocker {
	if f, ok := errors.AsType[*remote.Failure](err); ok {
		return NewBlocker(f.Cause, f.Reason, f.Remedy)
	}
	if errors.Is(err, spool.ErrInUse) {
		return NewBlocker("", err.Error(), "close the file in that program; on a share, it may run on another computer")
	}
	if reason, remedy := message.Explain(err); len(remedy) > 0 {
		return NewBlocker("", reason.String(), remedy.String())
	}
	return NewBlocker("", err.Error(), "free up space on that disk, or repair the directory or its permissions")
}

// ReportBytes is the constant size of a report, so that an update needs no free space.
const ReportBytes = 8192

// WriteReport overwrites a file with JSON for the node. The JSON must fit into ReportBytes; see Truncate.
func WriteReport[T any](dir disk.Dir, name string, report T) error {
	text, err := json.Marshal(report)
	if err != nil {
		return err
	}
	return Overwrite(dir.Path(), name, append(text, bytes.Repeat([]byte("\n"), max(0, ReportBytes-len(text)))...))
}

// ReadReport returns what WriteReport wrote. ok is false if the file is missing, or was read while it
// was being overwritten.
func ReadReport[T any](dir disk.Dir, name string) (report T, ok bool, err error) {
	var none T
	text, err := disk.ReadSmall(dir, name, ReportBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return none, false, nil
	}
	if err != nil || json.Unmarshal(text, &report) != nil {
		return none, false, err
	}
	return report, true, nil
}

// Overwrite writes text at the start of a file, which it creates if necessary. It does not sync.
func Overwrite(dir, name string, text []byte) (err error) {
	root, err := safepath.OpenDir(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	f, err := safepath.OpenBelow(root, name, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Close())
}

// Truncate shortens a text for a report, and makes it valid UTF-8.
func Truncate(text string, maxBytes int) string {
	return strings.ToValidUTF8(text[:min(len(text), maxBytes)], "?")
}
