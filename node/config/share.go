package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// checkInboxFileSystem adds a problem for an inbox on a network or FUSE file system, and reports whether it has.
func (c Config) checkInboxFileSystem(ps *Problems, u Directory) (isRejected bool) {
	cluster := filepath.Base(u.Path)
	if len(u.clusters) > 0 {
		cluster = string(u.clusters[0])
	}
	refusal, isRejected := errors.AsType[*spool.RemedyError](CheckInboxPlace(c.File, cluster, u.Path))
	if !isRejected {
		return false
	}
	if !Exists(u.Path) && c.OpenedDirs()[u.Path] { // the node waits for a disk that is mounted below the share
		return false
	}
	ps.Add(u.At, refusal.Remedy, "%v", refusal.Err)
	return true
}

// CheckInboxPlace returns a *spool.RemedyError if an inbox at path is on a share, or would be created there. The remedy
// has the command that moves the files of a local inbox to that path. file is the node's configuration.
func CheckInboxPlace(file, cluster, path string) error {
	_, on := mount.Nearest(path)
	if on.IsLocal() || message.ThisSystem.IsWindows() { // see checkPlace
		return nil
	}
	isStandard := file == service.Paths().ConfigFile
	isService := isStandard && Exists("/run/systemd/system")
	return &spool.RemedyError{
		Err:    fmt.Errorf("%w: the inbox %s is on %s, where files could be lost or duplicated after a crash", spool.ErrUnsafe, path, on.Name),
		Remedy: shareRemedy(localInbox(cluster, isStandard || service.IsAdmin()), path, isService),
	}
}

// localInbox proposes an inbox on a local file system. The default directory may itself be on the share.
func localInbox(cluster string, isForRoot bool) string {
	bases := []string{service.Paths().BaseDir}
	if home, err := os.UserHomeDir(); err == nil && !isForRoot {
		bases = slices.Insert(bases, 0, filepath.Join(home, "relay"))
	}
	for _, base := range bases {
		inbox := filepath.Join(base, "in", cluster)
		if _, on := mount.Nearest(inbox); on.IsLocal() {
			return inbox
		}
	}
	return filepath.Join("/var/spool/bucket-relay", cluster)
}

func shareRemedy(inbox, share string, isService bool) message.Text {
	command := message.Run("each", message.Path(inbox)).With("--out", message.Path(share)).
		With("--share").With("--subdirectories").With("--keep-empty")
	user := " as the node's user"
	if isService {
		command = command.With("--start").AsRoot()
		user = ""
	}
	return message.Format("use %s on a local file system as the inbox instead, and run %s%s to move its files to the share",
		inbox, command.With("--", message.Word("cat")).Mention(), user)
}
