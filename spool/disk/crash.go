package disk

// CrashPoint names a place in the code between two durable steps. Tests kill the process at each
// crash point and check the resulting state.
type CrashPoint string

// The crash points of an outbox (U) and an inbox (C, S), in the order of the steps. Package inbox
// defines the steps S1–S9. Each crash point comes right after its step. In the comments below, a
// row is a file's record in the inbox's ledger, and a group is a set of files that the inbox
// publishes together. Package outbox explains queue links and shared/.
const (
	PointClaimRenamed  CrashPoint = "U0.claim-renamed"  // renamed into its queue, or linked there, not yet synced
	PointClaimed       CrashPoint = "U1.claimed"        // claim durable, nothing offered
	PointBodyMoved     CrashPoint = "U1.body-moved"     // queue links durable, file moved to shared/, not yet synced
	PointMoved         CrashPoint = "U1.moved"          // renamed to a new id, maybe in another queue, not yet synced
	PointDoneFile      CrashPoint = "U1.done-marker"    // claimed, its .done file still there
	PointBeforeRemove  CrashPoint = "U4.before-remove"  // all receipts in, claim still there
	PointRemoved       CrashPoint = "U6.removed"        // removed from its queue, not yet synced
	PointBodyRemoved   CrashPoint = "U6.body-removed"   // removed from shared/, durably; the last queue link still there
	PointArchived      CrashPoint = "U6.archived"       // copy or link in the archive durable, claim still there
	PointDeadReason    CrashPoint = "U7.dead-reason"    // reason written, file not yet moved to dead/
	PointDeadMoved     CrashPoint = "U7.dead-moved"     // file in dead/, not yet synced
	PointStageCreated  CrashPoint = "S1.stage-created"  // empty stage file
	PointStageHalf     CrashPoint = "S2.stage-half"     // some bytes written
	PointStageWritten  CrashPoint = "S2.stage-written"  // all bytes written, digest checked
	PointStageSynced   CrashPoint = "S3.stage-synced"   // file synced
	PointStageDir      CrashPoint = "S4.stage-dir"      // stage/ synced, no row
	PointPrepared      CrashPoint = "S5.prepared"       // row committed, file in stage/
	PointPublishedSome CrashPoint = "S6.published-some" // some of the group renamed
	PointPublished     CrashPoint = "S6.published"      // all of the group renamed, not synced
	PointInboxSynced   CrashPoint = "S7.inbox-synced"   // inbox synced, no receipt returned yet
	PointAnswered      CrashPoint = "S8.answered"       // receipts returned, DELIVERED not written
	PointDelivered     CrashPoint = "S9.delivered"      // DELIVERED written with a later group
	PointPartialKept   CrashPoint = "C1.partial-kept"   // part of a large file synced for a resume
	PointRecovered     CrashPoint = "C3.recovered-some" // in the middle of the recovery at start
)
