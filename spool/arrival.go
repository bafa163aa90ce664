package spool

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"strings"
	"time"
)

// Arrival describes an item before its content is received.
type Arrival struct {
	// Key is the idempotency key. It is either the [ID] that an outbox gave the item, or any other
	// text of 1–128 printable ASCII characters. An inbox remembers an ID until the item is settled,
	// and any other key for 24 hours after the item is published. If Key is empty, every arrival is
	// a new item. Key may be prefixed with the identity of the sender; see [ScopedKey].
	Key string
	// StatedOutbox is the sender's own outbox id if the collector has replaced it in Key by an alias, and
	// otherwise zero. It is never transmitted.
	StatedOutbox SpoolID
	// Name is the name to publish under. It must pass CheckName, or CheckPath if the inbox accepts
	// subdirectories, or CheckTreePath if it accepts a tree.
	Name string
	// Executable lets the users who may read the published file execute it too. It needs [AcceptsTree].
	Executable bool
	// Size is in bytes; -1 when it is not known.
	Size int64
	// Digest is the expected digest of the content, or nil if it is unknown.
	Digest *Digest
	// MTime is the modification time of the published file. Zero means the current time.
	MTime time.Time
	// Position orders the versions of a file from one node.
	Position Position
	// Retry is 0 unless an operator has retried the item's job. It rises with each such retry, and is above the seq of the
	// item's first id. The results of a retry replace the results of the earlier runs.
	Retry uint64
	// Resent is 0 unless the item is a copy from its outbox's archive. It is the seq of that resend for every collector.
	Resent uint64
	// Deleted has some former files of the item's copied directory. The item's results may take the names of their results.
	Deleted PathSums
	// Wins makes the item replace the version of any other outbox in an inbox that replaces files.
	Wins bool
	// Confirmed is the highest tally that the inbox has stated to the item's outbox, or nil if that outbox keeps none.
	// The collector sets it.
	Confirmed *Tally
	// Source identifies the item's copied directory among the directories of its sender. It is "" for a moved file, and if
	// the sender has version 0.12.0 or earlier. The collector sets it.
	Source string
	// Collector is the id of the receiving collector, which sets it. It is never transmitted.
	Collector string
	// Sender is set by the collector that has authenticated the upload. It is never transmitted.
	Sender Sender
	// From is the name under which the consumer knows the sender, or "" for none. The collector sets
	// it. It is stored in the file's tag, and must pass CheckName if the inbox uses it as a directory.
	From string
	// Hops lists the ids of the nodes that the file has passed through, separated by commas. The sender
	// can name any hops. They are stored in an extended attribute of the file, if the file system
	// supports that.
	Hops string
	// IDSeed is "" unless the file is the output of a worker, or an operator has moved it. It affects only the file's tag.
	IDSeed IDSeed
	// Run is nil unless the file is a result that comes from its worker. It must not be modified.
	Run *Run
	// PossibleDuplicate reports that another collector may have published the file too.
	// It is stored in the file's tag; see [PossibleDuplicate].
	PossibleDuplicate bool
	// InOrder reports that the item must not be published unless the earlier InOrder items of the same
	// batch are. If one of them fails, the item fails with [ErrBehind].
	InOrder bool
	// IgnoresLimit exempts the item from [ErrAtLimit], because its sender would lose a rejected file.
	IgnoresLimit bool
}

// IsCopied reports whether the item comes from a copied directory. Only such a sender keeps tallies.
func (a Arrival) IsCopied() bool { return a.Source != "" || a.Confirmed != nil }

// Staging is a file that an inbox is receiving. It is not safe for concurrent use. Exactly one of
// Publish, Keep, Drop and the inbox's PublishAll ends it. Later calls have no effect, so Drop can
// be deferred.
//
// Staging is an interface so that an HTTP handler can receive files without importing package
// inbox.
type Staging interface {
	// Write adds bytes to the file. After an error the file can only be dropped.
	//
	// Errors: ErrTooLarge if the content exceeds the limit or the announced size; ErrFull; ErrIO;
	// ErrClosed.
	io.Writer
	// Announce sets the expected digest, for a sender that knows it only after sending the content.
	// It replaces the digest passed to Begin.
	Announce(d Digest)
	// Publish makes the file visible under its name. It returns the receipt once the content, the
	// name and the ledger row are on stable storage.
	//
	// The inbox publishes concurrent files together, and Publish waits for that to finish. It
	// cannot be canceled, so the file is published even if the sender has closed the connection.
	//
	// After ErrShort, ErrFull and ErrUnavailable, the received bytes are kept as by Keep. After
	// ErrDigest, ErrTooLarge, ErrNameTaken, ErrUnwritable and ErrIO, they are dropped. If a resumed upload has the
	// wrong digest, the bytes kept from the earlier upload may be at fault. The error is then an
	// *OffsetError instead of ErrDigest, and the sender restarts at offset 0. See also
	// [ErrInDoubt].
	Publish() (Receipt, error)
	// Keep keeps the received bytes for a Resume if there are enough of them and the item is not
	// settled. Otherwise it drops them. A nil error means that any kept bytes are on stable
	// storage.
	Keep() error
	// Drop removes the bytes.
	Drop() error
}

// Base is a published file that is open for reading, so that its next version can be built from a patch. Reads
// fail once the file has been modified.
type Base interface {
	io.ReaderAt
	io.Closer
	// Size returns the size in bytes that the file had when it was opened.
	Size() int64
}

// Result is the outcome for one file of a batch.
type Result struct {
	Receipt Receipt
	Err     error // nil if Receipt is valid
}

// Receipt confirms that an item is durably published. The content, the name and the ledger row were
// on stable storage before the receipt was issued. The sender receives it as JSON.
type Receipt struct {
	// ID is the idempotency key of the arrival. The inbox generates one if the arrival had none.
	ID string `json:"id"`
	// Name is the requested name. PublishedAs is the name that the file received.
	Name        string `json:"name"`
	PublishedAs string `json:"published_as,omitempty"`
	// Size is in bytes.
	Size   int64  `json:"size"`
	SHA256 Digest `json:"sha256,omitzero"`
	// Collector identifies the collector, and Durability states what the collector guarantees about
	// the stored file. The inbox leaves both empty for its caller to fill in.
	Collector  string `json:"collector"`
	Durability string `json:"durability"`
	// Settled reports that the sender had already declared the item settled. The inbox has
	// therefore dropped its record of the item, and knows only the id.
	Settled bool `json:"settled,omitempty"`
	// Superseded reports that the inbox replaces files, and has kept another version instead of this item. Either
	// Harmless or Winner is then set.
	Superseded bool `json:"superseded,omitempty"`
	// Harmless reports that the kept version comes from the item's own outbox, or has the item's content.
	Harmless bool `json:"harmless,omitempty"`
	// Winner is the [Arrival.From] of a kept version that is not harmless, or [UnknownSender].
	Winner string `json:"winner,omitempty"`
	// Beside is set if a copied file has met another file under its name, and the inbox has kept both. It is the numbered
	// name that one of the two has received.
	Beside string `json:"beside,omitempty"`
	// UsesPositions reports that the collector orders versions by [Arrival.Position]. The link sets it.
	UsesPositions bool `json:"-"`
	// Duplicate reports that the item had been published before. The receipt repeats the first one.
	Duplicate bool `json:"-"`
	// Retain reports that the collector acknowledges processed files. The sender should keep the file until
	// its [ProcessingState] is final. It is never set together with Settled.
	Retain bool `json:"-"`
	// Load is the load of the collector, including this item, or nil if the collector is no worker. The link sets it.
	Load *Load `json:"-"`
	// WantsPatches reports that the next version of the file should be sent as a patch: the collector accepts
	// patches, and the link is slow enough to gain from them. The link sets it.
	WantsPatches bool `json:"-"`
	// Legacy reports that the peer is the collector of bucket-relay for Node.js, which issues no
	// receipts.
	Legacy bool `json:"-"`
}

// VersionOf describes the version of a [Receipt.Winner] for a message.
func VersionOf(winner string) string {
	if winner == UnknownSender {
		return "the version of an unknown sender"
	}
	return "the version of " + winner
}

// Progress reports how much of an item an inbox has received.
type Progress struct {
	// Offset is the number of bytes on stable storage. Size is the size of the whole item, or -1 if
	// it is unknown.
	Offset, Size int64
	// Receipt is set when the item was published.
	Receipt *Receipt
	// Settled is set when a watermark covers the item, so that the inbox no longer has its
	// receipt.
	Settled bool
}

// DeliveredError is returned instead of a Staging when the item was published before. It is not a
// failure: the caller responds with the receipt. If the arrival had no digest, the caller must first
// compare the content with the receipt.
type DeliveredError struct{ Receipt Receipt }

// Error names the item.
func (e *DeliveredError) Error() string {
	return fmt.Sprintf("item %s was already delivered as %q", e.Receipt.ID, e.Receipt.PublishedAs)
}

// SettledError is returned instead of a Staging when the sender has already reported the item as
// settled. Its size and digest are no longer known.
type SettledError struct{ ID string }

// Error names the item.
func (e *SettledError) Error() string { return fmt.Sprintf("item %s is settled", e.ID) }

// OffsetError is returned when an upload does not resume where the kept bytes end. The sender
// continues from Have, the number of bytes on stable storage.
type OffsetError struct{ Have int64 }

// Error states the offset at which to resume.
func (e *OffsetError) Error() string { return fmt.Sprintf("the upload must resume at byte %d", e.Have) }

// Digest is the SHA-256 of a file's bytes.
type Digest [sha256.Size]byte

// String returns the digest in lower-case hex.
func (d Digest) String() string { return hex.EncodeToString(d[:]) }

// MarshalText encodes the digest as String does.
func (d Digest) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, d[:]), nil }

// UnmarshalText reads what MarshalText writes.
func (d *Digest) UnmarshalText(text []byte) error {
	raw, err := hex.DecodeString(string(text))
	if err != nil || len(raw) != len(d) {
		return fmt.Errorf("%.80q is not a SHA-256 digest", text)
	}
	copy(d[:], raw)
	return nil
}

// Proof says how the sender of a file has authenticated itself. Its values are stored in ledgers.
type Proof byte

// The kinds of proof.
const (
	ProofUnavailable Proof = iota // the collector has no network key, and is insecure or has the sender's user
	ProofNone                     // the sender presented no credentials
	ProofMember                   // the sender has the network key
	ProofToken                    // the sender presented a token, or a certificate that was issued for a token
)

// Sender describes the credentials with which a file was sent. Unlike [Arrival.Hops], it holds nothing
// that the sender merely states. The texts are empty unless Proof is ProofToken.
type Sender struct {
	Proof Proof
	Token string // id of the token
	Name  string // the name that the token was issued for; may be empty
	Node  string // id of the client node, if the sender presented a certificate
}

// The names of senders that have no name of their own. No node or site has a name that begins with an underscore.
const (
	// TokenSenderPrefix precedes the id of a token that was issued without a name.
	TokenSenderPrefix = "_token-"
	// NodeSenderPrefix precedes the id of a node that has not stated its name.
	NodeSenderPrefix = "_node-"
	// UnknownSender is the name of any other sender.
	UnknownSender = "_unknown"
)

// BySenderFlag is the name of a flag file in the directory .relay of an inbox. The file exists if
// the inbox had a directory for each sender when a node last opened it.
const BySenderFlag = "by-sender"

// scopeSeparator cannot occur in an idempotency key, which is printable ASCII.
const scopeSeparator = "\x00"

// ScopedKey combines an idempotency key with a scope, so that an inbox can distinguish equal keys
// from different senders. The scope is any text that identifies the sender, for example the id of
// its token. It is unrelated to the permissions of a token, which are also called scopes. The
// idempotency key is returned unchanged if either argument is empty.
//
// If the idempotency key is an item's [ID], an inbox ignores the scope. Ids are already unique, and
// a retry must be recognized even if the uploader's token was replaced in between.
func ScopedKey(scope, key string) string {
	if scope == "" || key == "" {
		return key
	}
	return scope + scopeSeparator + key
}

// BareKey returns an idempotency key without the scope that [ScopedKey] added.
func BareKey(key string) string {
	if scope, bare, scoped := strings.Cut(key, scopeSeparator); scoped && scope != "" && bare != "" {
		return bare
	}
	return key
}
