package sending

import (
	"cmp"
	"os"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// findPrevious handles an outbox that was replaced while it was not open. It must run before updateRecord. The previous
// directory becomes a closed outbox, so that its files are reported. It is not drained, because a backup has the same id.
func (ds *outboxDirs) findPrevious(d *outboxDir) {
	record := d.record
	if record.ID == "" || record.ID == d.role.outbox.SpoolID().String() {
		return
	}
	was := cmp.Or(record.Origin.Path, d.configuredPath)
	var path string // a search that hangs still owns it
	hasEnded := d.counting.Run(diskguard.CheckWait, func() { path = findOutbox(filepath.Dir(was), record.ID) })
	isFound := hasEnded && path != ""
	switch {
	case isFound && ds.currentAt(path) == nil:
		record.Managed = false // the directory's name no longer names a cluster
		previous := ds.ensureCurrentAt(path)
		ds.locked(func() { previous.record = record })
	case !isFound && record.HadFiles && !ds.mounts.IsInherited(record.ID):
		d.role.log.Warn("outbox was replaced while it was not open, and may have had unsent files; "+
			"to send them, add the previous directory as an outbox", "path", d.configuredPath)
	}
}

// findOutbox returns the subdirectory of parent that has a spool id, or "".
func findOutbox(parent, id string) string {
	entries, _ := os.ReadDir(parent) // the caller reports an outbox that is not found
	for _, entry := range entries {
		if !entry.IsDir() {
			continue
		}
		path := filepath.Join(parent, entry.Name())
		if found, err := outbox.ReadSpoolID(path); err == nil && found.String() == id {
			return path
		}
	}
	return ""
}
