package each

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// hasSenderDirectories reports whether a flag file says that the inbox has a directory for each sender.
func hasSenderDirectories(inbox string) bool {
	_, err := os.Lstat(filepath.Join(inbox, relayDir, spool.BySenderFlag))
	return err == nil
}

// SubdirectoriesRemedy is the remedy for a runner that skips the files in subdirectories.
const SubdirectoriesRemedy = "to process the files in subdirectories, start `each` with --subdirectories"

// skipsDeliveries reports whether senders may deliver files into subdirectories that the runner does not enter.
func (c Config) skipsDeliveries() bool {
	_, err := os.Lstat(filepath.Join(c.Inbox, relayDir, spool.SubdirectoriesFlag))
	return err == nil && !c.Subdirectories && !c.Ordered
}

// acceptsTree reports whether senders may deliver hidden files. In any other inbox, such files belong to local programs.
func acceptsTree(inbox string) bool {
	_, err := os.Lstat(filepath.Join(inbox, relayDir, spool.TreeFlag))
	return err == nil
}

// readTag returns the tag of a file, or "" if it has none.
func readTag(dir disk.Dir, name string) (string, error) {
	f, err := dir.Open(name)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }() // opened for reading
	return f.Tag(), nil
}

// senderOf returns the sender of the input with a tag and a path, or "" if it is unknown. The
// directory stands in for the tag on a file system without extended attributes.
func (c Config) senderOf(tag, path string) string {
	sender := spool.SenderOf(tag)
	if dir, _, found := strings.Cut(path, "/"); sender == "" && found && c.senderDirectories {
		return dir
	}
	return sender
}
