package spool

import "time"

// MaxCandidates is the most files in one [Takeover].
const MaxCandidates = 512

// Candidate is a copied file that another program may have put into an inbox.
type Candidate struct {
	Name string `json:"name"`
	Size int64  `json:"size"`
	// SHA256 is zero until the inbox has responded [MatchSize], so that the sender reads no missing file twice.
	SHA256 Digest `json:"sha256,omitzero"`
	// Seq identifies the version in its copied directory. It is set together with SHA256.
	Seq uint64 `json:"seq,omitempty"`
}

// ID returns the id of a file that was taken over, for the histories of both ends. No run of an outbox has its epoch.
func (c Candidate) ID(outbox SpoolID) ID { return ID{Spool: outbox, Epoch: 1, Seq: c.Seq} }

// Takeover asks an inbox which of some files it had before. Without files, it asks only whether there are any.
type Takeover struct {
	Outbox SpoolID
	Files  []Candidate
	// Origin has the fields Sender, From and Hops, which the collector sets.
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
)

// Matches is the response to a [Takeover].
type Matches struct {
	// IsFresh reports that the inbox has nothing that the sender could take over. Files is then empty.
	IsFresh bool    `json:"fresh,omitempty"`
	Files   []Match `json:"files,omitempty"`
}
