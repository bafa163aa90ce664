package command

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Programs create sockets in $TMPDIR, and the path of a socket has at most 107 bytes. A scratch directory is on the disk
// of its inbox, at any depth. The command therefore reaches it through a symbolic link, as in /tmp/relay-k3xq7m/1f0ck3xq7m.
// The link leads to the parent, because `find` and `tar` do not follow a link at the end of a path.

// randomChars is the length of the random end of a scratch directory's name, which also names its link.
const randomChars = 6

// NewScratchName returns a name for a scratch directory. No other user can predict the name of its link.
func NewScratchName(prefix string) string { return prefix + strings.ToLower(rand.Text()[:randomChars]) }

// linksOf returns the possible links for a scratch directory. A container may have only /dev/shm.
func linksOf(scratch string) []string {
	if runtime.GOOS == "windows" {
		return nil
	}
	name := "relay-" + scratch[max(0, len(scratch)-randomChars):]
	return []string{"/tmp/" + name, "/dev/shm/" + name}
}

// addShortPath returns a short path of a scratch directory, or its own path if no link can be created.
func addShortPath(scratch string) string {
	for _, link := range linksOf(scratch) {
		if createLink(filepath.Dir(scratch), link) == nil {
			return filepath.Join(link, filepath.Base(scratch))
		}
	}
	return scratch
}

func createLink(target, link string) error {
	dir, err := disk.Open(filepath.Dir(link))
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }() // the link need not be durable
	return dir.Symlink(target, filepath.Base(link))
}

// RemoveShortPath removes the link to a scratch directory. [Processes.Run] does that itself, unless its process is killed.
func RemoveShortPath(scratch string) {
	for _, link := range linksOf(scratch) {
		if target, _ := os.Readlink(link); target == filepath.Dir(scratch) {
			_ = os.Remove(link) // a link that remains takes no space
			return
		}
	}
}
