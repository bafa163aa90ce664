package config

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

const (
	// RoleCopy is the role of a directory that the node only reads.
	RoleCopy = "the copied directory"
	// CopiesDir is the directory in data_dir that has the default outboxes of copied directories.
	CopiesDir = "copies"
	// ArchivesDir is the directory in data_dir that has the default archives.
	ArchivesDir = "archives"

	defaultCopyBuffer = 1 << 30
	minCopyBuffer     = 1 << 20
)

// Dir returns the directory in which the producer puts its files.
func (u Uploader) Dir() string { return cmp.Or(u.Copy, u.Spool) }

// ListedSpool returns Spool, or "" if the outbox is a part of data_dir.
func (u Uploader) ListedSpool() string {
	if u.HasDefaultSpool {
		return ""
	}
	return u.Spool
}

// CopiedDirs returns the directories that the node only reads, sorted.
func (c Config) CopiedDirs() (dirs []string) {
	for _, u := range c.Uploaders {
		if u.Copy != "" {
			dirs = append(dirs, u.Copy)
		}
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// DefaultSpoolOf returns the outbox of a copied directory. It depends only on the path, so that a new name or new rules keep
// the record.
func (c Config) DefaultSpoolOf(copied string) string {
	return filepath.Join(c.DataDir, CopiesDir, c.dirID(copied))
}

// SourceID identifies a copied directory among the directories of its node, also after the loss of data_dir.
func (u Uploader) SourceID() string { return filepath.Base(u.DefaultSpool) }

// dirID returns the name under which the data directory keeps the state of a directory.
func (c Config) dirID(path string) string {
	if c.isOnWindows() {
		path = strings.ToLower(path)
	}
	sum := sha256.Sum256([]byte(path))
	return hex.EncodeToString(sum[:8])
}

// completeCopies sets the defaults of copied directories.
func (c *Config) completeCopies() {
	for i := range c.Uploaders {
		u := &c.Uploaders[i]
		if u.Copy == "" {
			continue
		}
		if c.isOnWindows() && !c.source.positions.given(fmt.Sprintf("uploaders[%d].settle", i)) {
			u.Settle = defaultCopySettle
		}
		u.CopyBuffer = cmp.Or(u.CopyBuffer, defaultCopyBuffer)
		u.DefaultSpool = c.DefaultSpoolOf(u.Copy)
		if u.Spool == "" {
			u.Spool = u.DefaultSpool
			u.HasDefaultSpool = true
		}
	}
}

// Markers returns the patterns of SendLast.
func (u Uploader) Markers() spool.Patterns { return parsePatterns(u.SendLast) }

// checkCopy rejects the settings of an uploader that need or contradict `copy`.
func checkCopy(k checker, u Uploader) {
	if u.Copy == "" {
		if u.CopyBuffer != 0 {
			k.problem("copy_buffer", "remove the setting", "copy_buffer applies only to an entry with copy")
		}
		if len(u.SendLast) > 0 {
			k.problem("send_last", "remove the setting; an outbox keeps the order of its files with `ordered`", "send_last applies only to an entry with copy")
		}
		if u.NeedsRecord {
			k.problem("needs_record", "remove the setting", "needs_record applies only to an entry with copy")
		}
		if u.SendExisting {
			k.problem("send_existing", "remove the setting", "send_existing applies only to an entry with copy")
		}
		return
	}
	if u.CopyBuffer < minCopyBuffer {
		k.problem("copy_buffer", "use at least 1MiB", "copy_buffer is too small (%d bytes)", u.CopyBuffer)
	}
	if u.Archive != "" {
		k.problem("after", "remove after; files can be resent from the copied directory", "an archive contradicts copy: the files already stay where they are")
	}
	if u.Ordered {
		k.problem("ordered", "remove ordered; an inbox that replaces files keeps the newest version without it",
			"ordered contradicts copy: a file can change or vanish while it waits for its turn")
	}
}

// copyCollision is collision for a copied directory u. Copied directories may be nested: neither changes the other, so
// they form no loop, and a part of a tree can have its own rules.
func copyCollision(u, v Directory) (message, remedy string) {
	overlaps := u.contains(v) || v.contains(u)
	reachesInbox := len(u.clusters) == 0 || slices.Contains(u.clusters, cmp.Or(v.clusters...)) // an expression may choose any cluster
	switch {
	case v.Role == RoleCopy && sameDir(u, v):
		return fmt.Sprintf("%s is copied twice", u.Path), "use one entry whose rule names both clusters"
	case v.Role == RoleDataDir && within(u, v): // a copied directory leaves out a data_dir inside it
		return fmt.Sprintf("%s %s is data_dir or is inside it, so the node would send its own state", u.Role, u.Path), "use separate directories"
	case v.Role == roleOutbox && overlaps:
		return fmt.Sprintf("%s %s overlaps the outbox %s, which removes its files", u.Role, u.Path, v.Path),
			"use separate directories, or first close the existing one when it has no queued files"
	case v.Role == roleInbox && overlaps && reachesInbox:
		return fmt.Sprintf("%s %s overlaps the inbox %s, so files would be relayed in an endless loop", u.Role, u.Path, v.Path),
			"use separate directories, or rules that name only other clusters"
	}
	return "", ""
}

// followCopies adds the clusters that the files of a copied directory reach through this node's inboxes and other copied
// directories.
func followCopies(dirs []Directory) {
	for i := range dirs {
		u := &dirs[i]
		for n := 0; u.Role == RoleCopy && n < len(u.clusters); n++ {
			for _, next := range onwardClusters(dirs, u.clusters[n]) {
				if !slices.Contains(u.clusters, next) {
					u.clusters = append(slices.Clip(u.clusters), next)
				}
			}
		}
	}
}

func onwardClusters(dirs []Directory, from fsm.ClusterName) (onward []fsm.ClusterName) {
	for _, inbox := range dirs {
		if inbox.Role != roleInbox || !slices.Contains(inbox.clusters, from) {
			continue
		}
		for _, u := range dirs {
			if u.Role == RoleCopy && (u.contains(inbox) || inbox.contains(u)) {
				onward = append(onward, u.clusters...)
			}
		}
	}
	return onward
}

// ReadAccessRemedy says how a user gets access to a copied directory, whose permissions no command changes.
func ReadAccessRemedy(user string) message.Text {
	if message.ThisSystem.IsWindows() {
		return message.Format("let %s read the files, with icacls or in the permissions of the share", user)
	}
	return intake.ReadAllRemedy(message.Format("let user %s read the files and enter their directories", user))
}

// OptionTree is the setting with which a copied directory sends a whole tree, and an inbox accepts it. It must never become
// one of the [InboxOptions] or the centre's settings, because hidden and executable files can run code.
const OptionTree = "tree"

// withTree returns the collector with the setting that Tree implies, unless its entry states that setting.
func (c Collector) withTree(isGiven func(setting string) bool) Collector {
	if c.Tree && !isGiven("subdirectories") {
		c.Subdirectories = true
	}
	return c
}

// checkCopiedTree rejects the settings of an uploader that contradict `tree`.
func checkCopiedTree(k checker, u Uploader) {
	switch {
	case !u.Tree:
	case u.Copy == "":
		k.problem(OptionTree, "use subdirectories instead", "tree applies only to an entry with copy")
	case !u.Subdirectories:
		k.problem("subdirectories", "remove subdirectories", "subdirectories: false contradicts tree, which includes them")
	}
}

// checkTreeInbox rejects the settings of a collector that contradict `tree`.
func checkTreeInbox(k checker, col Collector) {
	const remedy = "remove one of the two settings"
	if !col.Subdirectories {
		k.problem("subdirectories", "remove subdirectories", "subdirectories: false contradicts tree, which includes them")
	}
	if col.OnConflict != "" && col.OnConflict != "replace" {
		k.contradiction("on_conflict", OptionTree, remedy, "on_conflict: %s contradicts tree, which replaces older versions", col.OnConflict)
	}
	if col.Numbered {
		k.contradiction("numbered", OptionTree, remedy, "numbered contradicts tree, in which files keep their names")
	}
	if col.Acknowledge == AcknowledgeProcessed {
		setting, text := col.retainSetting()
		k.contradiction(setting, OptionTree, remedy, "%s contradicts tree: a file that is replaced before it is read would count as processed", text)
	}
}
