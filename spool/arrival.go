package spool

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"strings"
	"time"
)

// Arrival describes an item before its bytes come.
type Arrival struct {
	// Key is an item's id, or any 1–128 printable ASCII characters, which are
	// remembered for 24 hours after the item was published. With "" every
	// arrival is a new item. The key may have a scope; see [ScopedKey].
	Key string
	// Name is the name to publish under, by the rule of CheckName.
	Name string
	// Size is in bytes; -1 when it is not known.
	Size int64
	// Digest is what the bytes must have; nil when it is not known.
	Digest *Digest
	// MTime is the modification time of the published file; zero for now.
	MTime time.Time
	// Hops goes with the file as an extended attribute, where there are any.
	Hops string
	// PossibleDuplicate reports that another collector may have published the file too.
	// It is stored in the file's tag; see [PossibleDuplicate].
	PossibleDuplicate bool
	// Alone says that no others come with it. If it is small and one Write has all of it, an idle
	// inbox makes it durable there, and Publish has less to wait for.
	Alone bool
}

// Staging is a file on its way into an inbox. One goroutine at a time may use it.
// Exactly one of Publish, PublishAll of its inbox, Keep and Drop ends it; after that
// all of them do nothing, so Drop can be deferred.
//
// It is an interface, so that an HTTP handler that receives files need not know the
// package inbox.
type Staging interface {
	// Write adds bytes to the file. After an error the file can only be dropped.
	//
	// Errors: ErrTooLarge for more than is taken, or than was announced; ErrFull;
	// ErrIO; ErrClosed.
	io.Writer
	// Announce says which digest the bytes must have, for a sender that knew it only
	// after them. What Begin was told before is replaced.
	Announce(d Digest)
	// Publish makes the file visible under its name and returns the receipt, once
	// bytes, name and ledger row are on stable storage.
	//
	// It waits for the group that it joins, whether its sender is still there or not: a
	// client that closes at once has delivered its file all the same. Errors:
	//
	//   - ErrShort, ErrFull, ErrUnavailable: what came is kept as by Keep.
	//   - ErrDigest, ErrTooLarge, ErrNameTaken, ErrIO: what came is dropped.
	//   - *OffsetError: as ErrDigest, but some of the bytes were kept from before
	//     and may be to blame; the sender starts again at 0.
	//   - ErrInDoubt: see there.
	Publish() (Receipt, error)
	// Keep keeps the bytes for a Resume if they are enough to be worth it and the item
	// is not over; else it drops them. A nil error means that kept bytes are on stable
	// storage.
	Keep() error
	// Drop removes the bytes.
	Drop() error
}

// Result is what became of one of several files.
type Result struct {
	Receipt Receipt
	Err     error // nil with a receipt
}

// Receipt says that an item is in the inbox for good: its bytes, its name and
// what the ledger knows of it were on stable storage before it was made out. It goes from
// there to the sender, in this form of JSON.
type Receipt struct {
	// ID is the key of the arrival; of a plain arrival the key made for it.
	ID string `json:"id"`
	// Name is the name that was asked for, PublishedAs the one it got.
	Name        string `json:"name"`
	PublishedAs string `json:"published_as,omitempty"`
	// Size is in bytes.
	Size   int64  `json:"size"`
	SHA256 Digest `json:"sha256,omitzero"`
	// Collector is who has the inbox, and Durability what it promises. The inbox itself does
	// not say.
	Collector  string `json:"collector"`
	Durability string `json:"durability"`
	// Settled says that the collector was told that the item is over. Nothing but its
	// id is known any more.
	Settled bool `json:"settled,omitempty"`
	// Duplicate reports that this arrival added nothing: the item had been
	// published before, and this is its first receipt again.
	Duplicate bool `json:"-"`
	// Original says that the peer is the original's collector, which gives no receipts.
	Original bool `json:"-"`
}

// Progress is what an inbox has of an item so far.
type Progress struct {
	// Offset counts the bytes on stable storage, Size those of the whole item,
	// or -1 when nobody said.
	Offset, Size int64
	// Receipt is set when the item was published.
	Receipt *Receipt
	// Settled is set when the item is over and only its mark is remembered.
	Settled bool
}

// DeliveredError is returned instead of a Staging when the key was published
// before. It is good news: the caller answers with the receipt.
type DeliveredError struct{ Receipt Receipt }

// Error names the item.
func (e *DeliveredError) Error() string {
	return fmt.Sprintf("item %s was delivered before as %q", e.Receipt.ID, e.Receipt.PublishedAs)
}

// SettledError is returned instead of a Staging when the sender itself has said
// that the item is over. Size and digest are no longer known.
type SettledError struct{ ID string }

// Error names the item.
func (e *SettledError) Error() string { return fmt.Sprintf("item %s is settled", e.ID) }

// OffsetError is returned when a part does not continue where the kept bytes
// end. The sender goes on from Have, a count of bytes on stable storage.
type OffsetError struct{ Have int64 }

// Error gives the offset to go on from.
func (e *OffsetError) Error() string { return fmt.Sprintf("the upload continues at byte %d", e.Have) }

// Digest is the SHA-256 of a file's bytes.
type Digest [sha256.Size]byte

// String returns the digest in lower-case hex.
func (d Digest) String() string { return hex.EncodeToString(d[:]) }

// MarshalText has JSON show the digest as String does.
func (d Digest) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, d[:]), nil }

// UnmarshalText reads what MarshalText writes.
func (d *Digest) UnmarshalText(text []byte) error {
	raw, err := hex.DecodeString(string(text))
	if err != nil || len(raw) != len(d) {
		return fmt.Errorf("%.80q is no SHA-256", text)
	}
	copy(d[:], raw)
	return nil
}

// DuplicateTag is the last line of the tag of a file that is a possible duplicate. The tag is
// the extended attribute that an inbox sets on a published file. Its first line lists the hops.
const DuplicateTag = "\npossible-duplicate"

// PossibleDuplicate reports whether a file's tag marks it as a possible duplicate:
// at this hop or an earlier one, another collector may have published the file too.
func PossibleDuplicate(tag string) bool { return strings.HasSuffix(tag, DuplicateTag) }

// HopsOf returns the hops in a file's tag.
func HopsOf(tag string) string {
	hops, _, _ := strings.Cut(tag, "\n")
	return hops
}
