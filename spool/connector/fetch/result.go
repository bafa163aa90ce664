package fetch

import (
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// Outcome is what has happened to a remote file.
type Outcome string

// The outcomes. WouldFetch and WouldRemove occur only in a dry run.
const (
	Fetched     Outcome = "fetched"  // it is published in the outbox
	Failed      Outcome = "failed"   // it could not be fetched or removed, and will be retried
	Dead        Outcome = "dead"     // its download is a dead letter
	Replaced    Outcome = "replaced" // its interrupted download is discarded, because an ordinary server has another version
	Deleted     Outcome = "deleted"  // on the server
	Moved       Outcome = "moved"    // on the server
	Skipped     Outcome = "skipped"  // it is recorded without being fetched
	WouldFetch  Outcome = "would-fetch"
	WouldRemove Outcome = "would-remove"
	NotReady    Outcome = "not-ready" // it is still changing, lacks its done file, has a temporary name, or is held back
)

// Result describes an event of one remote file. Failed and NotReady are reported again only if the reason changes.
type Result struct {
	Name     string    `json:"name"` // the server's text, which may contain any character
	Outcome  Outcome   `json:"outcome"`
	Size     int64     `json:"size"` // as listed, or as downloaded if the outcome is Fetched or Dead
	Modified time.Time `json:"modified,omitzero"`
	ETag     string    `json:"etag,omitempty"`
	// PublishedAs is the file's name in the outbox. It differs from Name if that name was in use.
	PublishedAs string       `json:"published_as,omitempty"`
	Cause       remote.Cause `json:"cause,omitempty"`  // of a failure
	Why         string       `json:"why,omitempty"`    // of a failure, Dead or NotReady
	Remedy      string       `json:"remedy,omitempty"` // of NotReady
	ID          string       `json:"id,omitempty"`     // of a dead letter
}

func resultOf(v remote.Version, outcome Outcome) Result {
	return Result{Name: v.Name, Outcome: outcome, Size: v.Size, Modified: v.ModTime, ETag: v.ETag}
}

// Summary is the result of a whole call. In a dry run, Fetched, Bytes and Removed count what would happen.
type Summary struct {
	Fetched int
	Bytes   int64 // of the fetched files
	Removed int   // deleted or moved on the server
	Skipped int
	Dead    int // downloads that have become dead letters

	// These counts describe the state after the last round.
	Failed      int // files that could not be fetched or removed
	NotReady    int // files that are still changing, lack their done file, or have a temporary name
	Kept        int // files that stay on the server until they have left the outbox
	DeadLetters int // including the dead letters of earlier calls
}
