package disk

import (
	"io/fs"

	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// CopyMode returns the mode for a copy that would otherwise get the given mode. A copy has another group and ACL than
// its original. A process that may read every file therefore closes the copy to both, unless all users may read it.
func CopyMode(mode fs.FileMode) fs.FileMode {
	if mode&0o004 == 0 && safepath.ReadsAll() {
		return mode &^ 0o070
	}
	return mode
}
