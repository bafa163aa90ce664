package spool

import (
	"errors"
	"time"
)

// MaxCandidates is the most files in one [Takeover].
const MaxCandidates = 512

// Candidate is a copied file that an inbox may have.
type Candidate struct {
	Name string `json:"name"`
	Size int64  `json:"size"`
	// SHA256 is zero until the inbox has responded [MatchSize], so that the sender reads no missing file twice.
	SHA256 Digest `json:"sha256,omitzero"`
	// Seq identifies the version in its copied directory. It is set together with SHA256.
	Seq uint64 `json:"seq,omitempty"`
	// Mode is compared only in a verification, and only by an inbox that accepts a tree.
	Mode Mode `json:"-"`
}

// Mode says whether a [Candidate] is executable. The numbers are sent over the network.
type Mode uint8

// The modes of a candidate.
const (
	ModeAny Mode = iota // the sender does not send modes
	ModePlain
	ModeExecutable
)

// ID returns the id of a file that was taken over, for the histories of both ends. No run of an outbox has its epoch.
func (c Candidate) ID(outbox SpoolID) ID { return ID{Spool: outbox, Epoch: 1, Seq: c.Seq} }

// Takeover asks an inbox which of some files it had before. Without files, it asks only whether there are any.
//
// A verification also compares the files that the sender has delivered, from any of its outboxes. A file of another
// sender counts as missing.
type Takeover struct {
	// Outbox is a random id in a verification. The inbox reuses the hash of a large file only for the same id.
	Outbox SpoolID
	Files  []Candidate
	// IsVerification selects the second form. The histories record nothing about it. Only a query without files can be fresh.
	IsVerification bool
	// HashesAhead makes a verification hash each file before it responds [MatchSize]. Both ends can then read a large
	// file at the same time.
	HashesAhead bool
	// IsTallied is set by a sender whose record will rely on the identical files. The query then counts in the [Tally].
	IsTallied bool
	// Origin has the fields Sender, From, Hops, Source and Confirmed, which the collector sets.
	Origin Arrival
}

// TakeoverTime is how long an inbox works on one [Takeover] before it responds [MatchPending].
const TakeoverTime = 2 * time.Second

// Match is the result for one [Candidate].
type Match string

// The results of a comparison.
const (
	MatchNone    Match = "none"    // the file must be sent
	MatchSize    Match = "size"    // the sender should ask again with the digest
	MatchPending Match = "pending" // the sender should ask again at once, and the inbox then continues
	MatchSame    Match = "same"    // the inbox has the file on stable storage

	// Only a verification has these results.
	MatchDiffers Match = "differs" // the sender's file has another content or mode, or cannot be read
	MatchRenamed Match = "renamed" // the content is there under another name, such as NAME~2
	MatchRefused Match = "refused" // the inbox does not accept the name
)

// ErrUnverifiable is returned when an inbox cannot verify files, because of its version or its settings. A retry does
// not help.
var ErrUnverifiable = errors.New("the inbox cannot compare files")

// Refusal says why an inbox cannot verify files.
type Refusal string

// The refusals.
const (
	RefusalNumbered  Refusal = "numbered"  // the inbox changes every name
	RefusalAnonymous Refusal = "anonymous" // the sender has presented no credentials
	RefusalUntagged  Refusal = "untagged"  // the inbox does not know the sender of a file
)

// Matches is the response to a [Takeover].
type Matches struct {
	// IsFresh reports that the inbox has nothing that the sender could take over. Files is then empty.
	IsFresh bool    `json:"fresh,omitempty"`
	Files   []Match `json:"files,omitempty"`
	// Replaces reports, in a verification, that a delivery would replace a file that differs.
	Replaces bool `json:"replaces,omitempty"`
	// BySender reports, in a verification, that each sender has its own directory.
	BySender bool `json:"by_sender,omitempty"`
	// Refusal is set if the inbox cannot verify files. Files is then empty.
	Refusal Refusal `json:"obstacle,omitempty"`
}
