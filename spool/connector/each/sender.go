package each

import (
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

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
	if dir, _, found := strings.Cut(path, "/"); sender == "" && found && c.options.hasSenderDirectories {
		return dir
	}
	return sender
}
