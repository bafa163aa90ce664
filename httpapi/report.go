package httpapi

// Report is the state of one node at one moment, as a tree: the node, its directories, their queues, and one list of
// problems. The outboxes and inboxes fill their own branches. Each route of the admin API returns one branch, a
// [SiteReport] is a bounded copy, and the commands, the page and the metrics only render it.
type Report struct {
	Status   Status
	Spools   []Spool
	Queues   []Queue // of all outboxes; Queue.Spool names the outbox
	Problems []ListedProblem
}

// DiskOf returns the space of a disk for a report, or nil if its size is unknown.
func DiskOf(freeBytes, sizeBytes, reserveBytes int64) *Disk {
	if sizeBytes <= 0 {
		return nil
	}
	return &Disk{FreeBytes: freeBytes, SizeBytes: sizeBytes, ReserveBytes: reserveBytes}
}
