package disk

// The crash points of a copied directory. Package copydir defines the steps P1–P4.
const (
	PointCopyListed   CrashPoint = "P1.listed"   // new versions in the log, nothing staged
	PointCopyStaged   CrashPoint = "P2.staged"   // staged files durable, cursors unchanged
	PointCopyRecorded CrashPoint = "P3.recorded" // cursors advanced, files still staged
	PointCopyQueued   CrashPoint = "P4.queued"   // files in their queues
)
