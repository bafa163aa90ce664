package disk

// The crash points of a fetcher. Package fetch defines the steps F1–F5, and its tests kill a process at each point.
const (
	PointFetchPrepared   CrashPoint = "F0.prepared"   // manifest and empty staged files durable, no remote file opened
	PointFetchRead       CrashPoint = "F1.read"       // a remote file closed, its staged file not synced
	PointFetchWhole      CrashPoint = "F1.whole"      // a staged file durable, and named as whole
	PointFetchCheckpoint CrashPoint = "F1.checkpoint" // part of a large file durable, and its length in the name
	PointFetchStaged     CrashPoint = "F2.staged"     // whole files durable, no records
	PointFetchRecorded   CrashPoint = "F3.recorded"   // records durable, files still staged
	PointFetchMoved      CrashPoint = "F4.moved"      // one more file in the outbox, not synced
	PointFetchPublished  CrashPoint = "F5.published"  // outbox synced
	PointFetchRemoved    CrashPoint = "F6.removed"    // remote files removed, which is not yet recorded
)
