package diskguard

import (
	"os"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// confirmationFile is an empty file in an outbox, inbox or archive. It is in the directory itself, so that it confirms
// only the disk that the operator has seen.
const confirmationFile = ".relay-confirmed"

// Confirm makes the node use the directory at path, whatever mount it was on before. The node may be stopped.
func Confirm(path string) error {
	return safepath.ReplaceFile(filepath.Join(path, confirmationFile), nil, 0o644, confirmationOwner(path), -1)
}

// confirmationOwner returns the node's user id, or -1 if it is unknown or the caller is not root. In a directory with the
// sticky bit, the node can remove only its own files.
func confirmationOwner(path string) int {
	d, err := disk.Open(path)
	if err != nil {
		return -1
	}
	defer func() { _ = d.Close() }() // it was only read
	st, err := d.Stat(".relay")
	if err != nil || os.Geteuid() != 0 {
		return -1
	}
	return int(st.UID)
}

// ConfirmCommand returns the command that calls Confirm.
func ConfirmCommand(path string) message.Command {
	return message.Run("confirm", message.Path(path)).AsRoot()
}

// TakeConfirmation removes the confirmation of a directory, and reports whether it had one.
func TakeConfirmation(path string) bool {
	return safepath.Remove(filepath.Join(path, confirmationFile)) == nil
}

func isConfirmed(path string) bool {
	_, err := os.Lstat(filepath.Join(path, confirmationFile))
	return err == nil
}
