package inbox

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// Conflict is the policy for an item whose name is already in use in the inbox.
type Conflict string

// The conflict policies.
const (
	// ConflictUpdate is the default. A file from a copied directory replaces an unchanged earlier version of itself, and
	// destroys no other file; see update.go. For a moved file, it is like ConflictSuffix.
	ConflictUpdate Conflict = ""
	// ConflictSuffix publishes a.json as a~2.json.
	ConflictSuffix Conflict = "suffix"
	// ConflictReject rejects the item with ErrNameTaken.
	ConflictReject Conflict = "reject"
	// ConflictReplace replaces the existing file. It never replaces a directory. If the existing
	// file is a newer version, it stays, and the receipt has Superseded set.
	ConflictReplace Conflict = "replace"
)

// Config specifies the location of an inbox and how it publishes files.
type Config struct {
	// Dir is the inbox directory. It must exist. Open creates <Dir>/.relay, which must be on the
	// same file system.
	Dir string
	// OnConflict decides about a name that is in use. With Numbered or AcknowledgeProcessed, the default is ConflictSuffix.
	OnConflict Conflict
	// Subdirectories accepts names that are paths (see spool.CheckPath) and creates their
	// directories.
	Subdirectories bool
	// Tree accepts hidden names, directories and executable files; see spool.CheckTreePath. It implies Subdirectories.
	Tree bool
	// Results rejects a run whose name is in use, even if its input is a moved file, and drops a repeat of a job even if the
	// results differ. It implies Subdirectories, and excludes Tree, BySender, Numbered and AcknowledgeProcessed.
	Results bool
	// BySender publishes each file in the directory that spool.Arrival.From names.
	BySender bool
	// Numbered publishes each file under a rising number; see spool.NumberedName. It excludes
	// Subdirectories, BySender and any OnConflict but ConflictSuffix. A name in use gets the next number.
	Numbered bool
	// AcknowledgeProcessed asks senders to retain each file until [Inbox.States] reports it as processed.
	// It excludes ConflictReplace and needs extended attributes; see [CheckTags].
	AcknowledgeProcessed bool
	// JournalIsProof is set if Journal never takes the mere absence of a file for its success. A break in continuity then
	// forgets nothing.
	JournalIsProof bool
	// Worker makes the inbox's files jobs of a pool; see [Inbox.Recall]. It needs AcknowledgeProcessed.
	Worker bool
	// Admits reports whether the inbox may receive a new file beside this many uploads in flight. Otherwise the file is
	// rejected with spool.ErrAtLimit. Nil admits every file. It is called concurrently, and may call the inbox.
	Admits func(receiving int, isFromOutbox bool) bool
	// Cluster is the inbox's cluster. The runs and ids of its consumer's outputs depend on it; see spool.Run.Pool.
	Cluster string
	// Journal is asked about the files that have left the inbox. If it is nil, they count as processed.
	Journal Journal
	// Retries, if not zero, lets senders recall the files that await another attempt of the consumer.
	Retries Retries
	// WasAway says that the collector has used another inbox since this one was last open. With
	// AcknowledgeProcessed, Open then forgets the absent files, so that their senders deliver them again.
	WasAway bool
	// FileMode is the mode of published files, regardless of the umask. 0 means 0o640.
	FileMode fs.FileMode
	// Group is the name or number of the group of published files. "" keeps the system's default.
	Group string
	// MaxFileBytes is the largest accepted file; 0 means no limit.
	MaxFileBytes int64
	// ReserveBytes is the space to keep free on the file system, so that the ledger can still be
	// written. Uploads that would use it are rejected. 0 means 1 % of its size, at most 256 MiB. A
	// negative value disables the reserve.
	ReserveBytes int64
	// Published, if not nil, is called with the files that were durably published, before their senders
	// get receipts. It may keep the slice. No further files are published until it returns.
	Published func([]Publication)
	// Recovered, if not nil, is called by every recovery. unconfirmed has the published files that may or may
	// not have been reported before. last is the file that was reported last before those. Its time is
	// zero if that file is unknown.
	Recovered func(last Publication, unconfirmed []Publication)
	// TakenOver, if not nil, is called with the files that [Inbox.TakeOver] confirms. Calls may be concurrent.
	TakenOver func([]Publication)
	// Removed, if not nil, is called with the files that a worker has deleted because another worker has them.
	Removed func([]Publication)
	// Discarded is like Removed for [Inbox.Discard].
	Discarded func([]Publication)
	// FormerResults, if not nil, visits the results that the inbox is known to have published, oldest first. It is called
	// once for each ledger, before the first result of a copied file is published.
	FormerResults func(visit func(FormerResult) error) error
	// Monitor observes the disk operations of the inbox. It may be nil.
	Monitor *disk.Monitor
	// Logger is nil for no logging.
	Logger *slog.Logger
	// OpenDir opens a directory. The default is disk.Open. Tests of other packages use it to inject disk faults.
	OpenDir func(path string) (disk.Dir, error)
	// CheckPath returns why [Inbox.Follow] must not switch to what is now at Dir, such as a bare mount point.
	// hasUnread says whether files remain in the previous directory. Nil accepts every directory. Calls may
	// be concurrent.
	CheckPath func(hasUnread bool) error

	seams seams
}

// seams are the dependencies and thresholds that tests override.
type seams struct {
	openDir        func(path string) (disk.Dir, error) // nil: Config.OpenDir
	commit         func(write func() error) error      // around every ledger transaction; nil: write()
	now            func() time.Time                    // nil: time.Now
	retryAfter     time.Duration                       // interval between recovery attempts; 0: about 1 s
	syncfsMinFiles int                                 // minimum number of files for a syncfs; 0: syncfsMinFiles
	resumeFrom     int64                               // minimum size of a part that recovery syncs; it also caps minKeptBytes; 0: 1 MiB
	maxParts       int                                 // 0: maxParts
	directFrom     int64                               // minimum size for direct I/O; 0: directFrom
}

// withDefaults fills in the unset fields.
func (c Config) withDefaults() Config {
	if c.Tree {
		c.Subdirectories = true
	}
	if c.Results {
		c.Subdirectories = true
	}
	if isForConsumer := c.Numbered || c.AcknowledgeProcessed; isForConsumer && c.OnConflict == ConflictUpdate {
		c.OnConflict = ConflictSuffix
	}
	if c.FileMode == 0 {
		c.FileMode = 0o640
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Monitor == nil {
		c.Monitor = new(disk.Monitor)
	}
	if c.Published == nil {
		c.Published = func([]Publication) {}
	}
	if c.Recovered == nil {
		c.Recovered = func(Publication, []Publication) {}
	}
	if c.Journal == nil {
		c.Journal = noJournal
	}
	if c.CheckPath == nil {
		c.CheckPath = func(bool) error { return nil }
	}
	if c.OpenDir == nil {
		c.OpenDir = disk.Open
	}
	if c.seams.openDir == nil {
		c.seams.openDir = c.OpenDir
	}
	if c.seams.commit == nil {
		c.seams.commit = func(write func() error) error { return write() }
	}
	if c.seams.now == nil {
		c.seams.now = time.Now
	}
	if c.seams.retryAfter == 0 {
		c.seams.retryAfter = retry.Poll.Limit() // a recovery is too costly for the shorter delays
	}
	if c.seams.syncfsMinFiles == 0 {
		c.seams.syncfsMinFiles = syncfsMinFiles
	}
	if c.seams.resumeFrom == 0 {
		c.seams.resumeFrom = 1 << 20
	}
	if c.seams.directFrom == 0 {
		c.seams.directFrom = directFrom
	}
	return c
}

// validate returns the first error in the configuration.
func (c Config) validate() error {
	if c.Dir == "" {
		return errors.New("inbox: no directory specified")
	}
	if c.Numbered && (c.hasDirectories() || c.OnConflict != ConflictSuffix) {
		return fmt.Errorf("inbox %s: a numbered inbox has no subdirectories and no conflict policy", c.Dir)
	}
	if c.AcknowledgeProcessed && c.isMirror() {
		return fmt.Errorf("inbox %s: an inbox that replaces unread files cannot acknowledge processed files", c.Dir)
	}
	if contradictsResults := c.Tree || c.BySender || c.AcknowledgeProcessed; c.Results && contradictsResults {
		return fmt.Errorf("inbox %s: an inbox for results is no tree, has no directories for senders, and does not acknowledge processed files", c.Dir)
	}
	switch c.OnConflict {
	case ConflictUpdate, ConflictSuffix, ConflictReject, ConflictReplace:
		return nil
	}
	return fmt.Errorf("inbox %s: unknown conflict policy %q", c.Dir, c.OnConflict)
}

// hasDirectories reports whether the inbox publishes files below its root.
func (c Config) hasDirectories() bool { return c.Subdirectories || c.BySender }

// isMirror reports whether the inbox is meant to hold its senders' files under their exact names.
func (c Config) isMirror() bool { return c.Tree || c.OnConflict == ConflictReplace }

// replacesResults reports whether a newer run of an input replaces the older one. An inbox for a consumer gets every run.
func (c Config) replacesResults() bool {
	return c.Results || c.OnConflict == ConflictUpdate || c.OnConflict == ConflictReplace
}

// watchesResults reports whether a result is published again if a consumer may have removed it unread; see replacements.go.
func (c Config) watchesResults() bool { return c.OnConflict == ConflictUpdate && !c.Results }

// overwritesMessages reports whether the result of a moved file replaces any file of its name, as that file itself would.
func (c Config) overwritesMessages() bool { return c.OnConflict == ConflictReplace && !c.Results }

// updates reports whether an arrival is an update; see update.go.
func (c Config) updates(k itemKey, a spool.Arrival) bool {
	return c.updatesFrom(a) && hasVersion(k, a) && !spool.IsDirectory(a.Name)
}

// updatesFrom reports whether the files of an arrival's outbox are updates. A sender of version 0.12.0 states no source, and
// orders its versions only for a mirror.
func (c Config) updatesFrom(a spool.Arrival) bool {
	if c.OnConflict != ConflictUpdate {
		return false
	}
	return a.Source != "" || (c.Tree && a.IsCopied())
}
