package setup

import (
	"fmt"
	"os"
	"slices"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// This file decides about the outboxes that a new entry replaces.

// keepManagedOutbox lists a cluster's managed outbox if it may have queued files or writers. Another entry ends it otherwise.
func (c *Change) keepManagedOutbox(cluster string) error {
	for _, u := range c.Next.Uploaders {
		if !u.Managed || !slices.Contains(u.Nexthop.Clusters(), fsm.ClusterName(cluster)) || !exists(u.Spool) {
			continue
		}
		if !c.isWanted(u.Spool) {
			c.Edits = append(c.Edits, Edit{Path: u.Spool, Effect: "this default outbox was never used, and is closed"})
			return nil
		}
		err := c.appendOutbox(cluster, u)
		c.Edits[len(c.Edits)-1].Effect += "; it keeps the cluster's present outbox open"
		return err
	}
	return nil
}

// isWanted reports whether the change or a service names an outbox, or whether the outbox may ever have had a file.
func (c *Change) isWanted(dir string) bool {
	if slices.ContainsFunc(c.Outboxes, func(o Opened) bool { return o.Path == dir }) {
		return true
	}
	for _, i := range readInstances(c.Config.File) {
		if i.out != "" && isBelow(config.Resolve(i.out), config.Resolve(dir)) {
			return true
		}
	}
	entries, err := os.ReadDir(dir)
	if err != nil || slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() != ".relay" }) {
		return true
	}
	if len(entries) == 0 {
		return false
	}
	left, err := outbox.CountLeftovers(dir, outbox.Selection{})
	return err != nil || left.Files > 0 || left.LastRun != 0
}

// QueuedIn counts the files that a present or former outbox keeps in its .relay directory.
func QueuedIn(dir string) int {
	left, _ := outbox.CountClaimed(dir) // the node reports an unreadable outbox
	return left.Files
}

// convertOutbox removes the entry of an outbox whose directory will be copied to the same cluster. The loader rejects any
// other overlap, including the reverse change, which would remove the originals.
func (c *Change) convertOutbox(s Spool) error {
	index := slices.IndexFunc(c.Next.ListedUploaders(), func(u config.Uploader) bool {
		return u.Copy == "" && isPath(u.Spool, s.Path) && slices.Equal(u.Nexthop.Clusters(), []fsm.ClusterName{fsm.ClusterName(s.Cluster)})
	})
	isAlsoSent := slices.ContainsFunc(c.Outboxes, func(o Opened) bool { return !o.IsCopied && isPath(o.Path, s.Path) })
	if index < 0 || isAlsoSent {
		return nil
	}
	if queued := QueuedIn(s.Path); queued > 0 {
		return fmt.Errorf("the outbox %s still has queued files (%d), which a copied directory would not send; run `%sbucket-relay wait`, and repeat this command",
			s.Path, queued, sudoAsTyped())
	}
	if err := c.remove(uploaders, index, s.Path); err != nil {
		return err
	}
	c.Converted = append(c.Converted, c.Edits[len(c.Edits)-1])
	return nil
}

// checkNotCopied rejects an outbox in a copied directory, with a more specific remedy than the loader has.
func (c *Change) checkNotCopied(dir string) error {
	if !slices.Contains(c.Config.CopiedDirs(), dir) {
		return nil
	}
	return fmt.Errorf("%s is copied, and an outbox would MOVE all its files; if you want that, run `%sbucket-relay close %s`, and repeat this command",
		dir, sudoAsTyped(), config.ShellWord(dir))
}

// sudoAsTyped precedes a further command for the same node. It is empty unless this command has needed sudo.
func sudoAsTyped() string {
	if userdb.StartedBySudo() {
		return "sudo "
	}
	return ""
}
