package spool

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

// The tag of a file is the extended attribute that an inbox sets when it publishes the file. Only the
// first of its lines is always present:
//
//	<hops>
//	<id> <modification time>   only in an inbox that replaces files
//	^<arrival> <position>      the same; microseconds since 1970, and the [Position] if it is known
//	!                          the same, and only with [Arrival.Wins]
//	$<name> <content> <source> the same, and only for a copied file; two hashes, and [Arrival.Source]
//	#<tracking id>             only in an inbox that acknowledges processed files
//	=<file id>                 the same, or for the output of a worker; each derives an id for other files
//	><id seed>                 only for the output of a worker
//	%<run>                     only for an output that has not reached an inbox
//	~<input> <version>         only for a result in an inbox that replaces files
//	+<pool> <first pool>       only for a result; two hashes
//	*<cluster>                 only in the inbox of a worker
//	&<origin>                  only for a file from an outbox that may become a job; see [Origin.TagLine]
//	@<name of the sender>
//	possible-duplicate
const (
	// PositionTag precedes the time of arrival and the [Position] in a tag.
	PositionTag = "\n^"
	// WinsTag is the line of a tag that stands for [Arrival.Wins].
	WinsTag = "\n!"
	// CopyTag precedes the line of a tag by which an inbox recognizes an unchanged version of a copied file.
	CopyTag = "\n$"
	// TrackingTag precedes the [TrackingID] in a tag.
	TrackingTag = "\n#"
	// FileIDTag precedes the [FileID] in a tag.
	FileIDTag = "\n="
	// OnwardTag precedes the [IDSeed] in a tag. An outbox sends the seed along with the file.
	OnwardTag = "\n>"
	// RunTag precedes the [Run] in a tag. An outbox sends the run along with the file.
	RunTag = "\n%"
	// ResultTag precedes [Run.Owner] and the [Version] in a tag.
	ResultTag = "\n~"
	// PoolsTag precedes the pools that have made a result; see [IsResultOf].
	PoolsTag = "\n+"
	// OriginTag precedes the [Origin] in a tag.
	OriginTag = "\n&"
	// WorkerTag precedes the cluster in the tag of a worker's file.
	WorkerTag = "\n*"
	// SenderTag precedes the name of the sender in a tag.
	SenderTag = "\n@"
	// DuplicateTag is the last line of the tag of a file that is a possible duplicate.
	DuplicateTag = "\npossible-duplicate"
)

// PossibleDuplicate reports whether a file's tag marks it as a possible duplicate:
// at this hop or an earlier one, another collector may have published the file too.
func PossibleDuplicate(tag string) bool { return strings.HasSuffix(tag, DuplicateTag) }

// HopsOf returns the hops in a file's tag.
func HopsOf(tag string) string {
	hops, _, _ := strings.Cut(tag, "\n")
	return hops
}

// SenderOf returns the name of the sender in a file's tag, or "" if it has none. See [Arrival.From].
func SenderOf(tag string) string { return tagLine(tag, SenderTag) }

// IsWorkerFile reports whether a tag was set by the inbox of a worker.
func IsWorkerFile(tag string) bool { return strings.Contains(tag, WorkerTag) }

// TrackingID distinguishes a published file from others that have had the same name. It has 16 lower-case
// hexadecimal digits, so that it can be used as a file name.
type TrackingID string

const trackingIDBytes = 8

// NewTrackingID derives the tracking id from the bytes that identify a file in the inbox's ledger.
func NewTrackingID(ledgerKey []byte) TrackingID {
	sum := sha256.Sum256(ledgerKey)
	return TrackingID(hex.EncodeToString(sum[:trackingIDBytes]))
}

// TrackingIDOf returns the tracking id in a file's tag, or "" if it has no valid one.
func TrackingIDOf(tag string) TrackingID {
	return TrackingID(hexLine(tag, TrackingTag, trackingIDBytes))
}

// FileID is the same for all copies of a file that its sender delivers, also to different collectors.
// Consumers deduplicate by it. It has 32 lower-case hexadecimal digits.
type FileID string

const fileIDBytes = 16

// NewFileID derives a file id from the bytes that identify a file in all its copies.
func NewFileID(identity []byte) FileID {
	sum := sha256.Sum256(identity)
	return FileID(hex.EncodeToString(sum[:fileIDBytes]))
}

// FileIDOf returns the file id in a file's tag, or "" if it has no valid one.
func FileIDOf(tag string) FileID { return FileID(hexLine(tag, FileIDTag, fileIDBytes)) }

// tagLine returns the rest of the line that begins with prefix, or "" if there is none.
func tagLine(tag, prefix string) string {
	_, rest, _ := strings.Cut(tag, prefix)
	text, _, _ := strings.Cut(rest, "\n")
	return text
}

func isHexOf(text string, bytes int) bool {
	return len(text) == 2*bytes && strings.Trim(text, hexDigits) == ""
}

// hexLine returns the rest of the line that begins with prefix, or "" unless it encodes the given number of bytes.
func hexLine(tag, prefix string, bytes int) string {
	text := tagLine(tag, prefix)
	if !isHexOf(text, bytes) {
		return ""
	}
	return text
}

// IDSeed is a value that a sender states, and from which an inbox derives the [FileID]. A sender cannot state the id
// itself, because it could then make a consumer skip the file of another sender. A seed has one of two forms:
//
//   - The output of a worker has 32 lower-case hexadecimal digits, and its file id is a hash of them. No seed yields the
//     id of a file that is no output, and the id of an output does not reveal its seed.
//   - A file that an operator has moved out of a worker's queue has the [ID] under which it was first delivered. A worker
//     uses the seq of that id instead of the present seq, which the sender could choose anyway. Other inboxes ignore it.
//
// The derivations must never change, because nodes of different versions must agree.
type IDSeed string

// OnwardSeed returns the seed with which a file travels on, or "" if it is not the output of a worker.
//
// A file that leaves a worker is its output. The output's seed depends on the worker's cluster, because two pools may get
// the same input and send different results to one inbox.
func OnwardSeed(tag string) IDSeed {
	if id := FileIDOf(tag); id != "" && IsWorkerFile(tag) {
		return IDSeed(NewFileID([]byte(string(id) + WorkerTag + tagLine(tag, WorkerTag))))
	}
	return IDSeed(hexLine(tag, OnwardTag, fileIDBytes))
}

// OfResult returns the seed for one of several results of a worker, or "" if s is not the seed of an output. The name
// distinguishes the results of one input.
func (s IDSeed) OfResult(name string) IDSeed {
	if !s.IsOutput() {
		return ""
	}
	return IDSeed(NewFileID([]byte(string(s) + "\nresult " + name)))
}

// IsValid reports whether the seed has one of the two forms.
func (s IDSeed) IsValid() bool {
	_, isMoved := s.FirstID()
	return isMoved || s.IsOutput()
}

// IsOutput reports whether the seed belongs to the output of a worker.
func (s IDSeed) IsOutput() bool { return isHexOf(string(s), fileIDBytes) }

// FirstID returns the id in the seed of a moved file. ok is false for any other seed.
func (s IDSeed) FirstID() (id ID, ok bool) {
	if s == "" {
		return id, false
	}
	id, err := ParseID(string(s))
	return id, err == nil
}

// TagLines returns the lines of a tag with the file id and the seed of an output, or "" for any other seed.
func (s IDSeed) TagLines() string {
	if !s.IsOutput() {
		return ""
	}
	line := OnwardTag + string(s) // the identity of no other file has this form
	return FileIDTag + string(NewFileID([]byte(line))) + line
}
