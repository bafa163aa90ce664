package diskguard

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// volumesVariable lists the directories that an image has only as mount points, in the format of PATH.
const volumesVariable = "BUCKET_RELAY_VOLUMES"

// checkVolume returns an error if path is such a directory, and has no volume. The image's own directory is empty, so a
// directory with files was filled on purpose, as by a derived image. It stays accepted when the node has sent those files.
// idAt reads the id that the node leaves in a directory, and is nil for an archive.
func checkVolume(path string, idAt func(string) (spool.SpoolID, error)) error {
	if !slices.Contains(filepath.SplitList(os.Getenv(volumesVariable)), path) {
		return nil
	}
	if origin, err := mount.OriginOf(path); err != nil || origin.IsMountPoint() { // opening the directory reports an error
		return nil
	}
	if hasFiles(path) { // before the id, because the files leave only after it is written
		return nil
	}
	if idAt != nil {
		if _, err := idAt(path); err == nil {
			return nil
		}
	}
	return &spool.RemedyError{
		Err:    message.Errorf("%s is not a volume, so its files would be lost with the container", message.Path(path)),
		Remedy: message.Of("mount a volume there; to accept the loss, set " + volumesVariable + " to an empty value"),
	}
}

// hasFiles reports whether a directory has an entry besides .relay, which `each` may have created.
func hasFiles(path string) bool {
	dir, err := safepath.OpenDir(path)
	if err != nil {
		return false
	}
	defer func() { _ = dir.Close() }() // it was only read
	names, _ := dir.Readdirnames(2)    // an unreadable directory counts as empty
	return slices.ContainsFunc(names, func(name string) bool { return name != ".relay" })
}
