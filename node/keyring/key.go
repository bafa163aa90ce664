package keyring

import (
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base32"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Errors of ParseKey and ParseRing. They never include the input.
var (
	// ErrNoKey is returned for text that does not contain a network key.
	ErrNoKey error = &spool.RemedyError{Err: errors.New("no network key found"), Remedy: message.Format("create one with %s", NewKeyCommand())}
	// ErrMistyped is returned for a network key with a wrong or missing character.
	ErrMistyped error = &spool.RemedyError{Err: errors.New("a character of the network key is wrong or missing"), Remedy: message.Of("copy it again")}
)

// NewKeyCommand mentions the command that creates a network key on any machine.
func NewKeyCommand() message.Subject { return message.Run("key new").Mention() }

// Key is a network key, the shared secret of a network. Any node that has it is a member.
type Key struct {
	secret  [32]byte
	created int64 // creation time in Unix seconds; a newer CA never cross-signs an older one
}

// NewKey generates a random network key. made is its creation time, which orders it among other
// network keys.
func NewKey(made time.Time) Key {
	k := Key{created: made.Unix()}
	_, _ = rand.Read(k.secret[:]) // never fails, see crypto/rand
	return k
}

const (
	keyPrefix = "brk1-"
	timeBytes = 5
	sumBytes  = 3 // pads the encoded form to exactly 64 characters
)

var keyText = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// ParseKey parses the format that Secret returns, ignoring case.
func ParseKey(text string) (Key, error) {
	text, ok := strings.CutPrefix(strings.ToLower(text), keyPrefix)
	if !ok {
		return Key{}, ErrNoKey
	}
	raw, err := keyText.DecodeString(text)
	if err != nil || len(raw) != len(Key{}.secret)+timeBytes+sumBytes {
		return Key{}, ErrMistyped
	}
	body := raw[:len(raw)-sumBytes]
	sum := raw[len(raw)-sumBytes:]
	if subtle.ConstantTimeCompare(sumOf(body), sum) != 1 {
		return Key{}, ErrMistyped
	}
	k := Key{secret: [32]byte(body)}
	for _, b := range body[len(k.secret):] {
		k.created = k.created<<8 | int64(b)
	}
	return k, nil
}

// Secret returns the network key in its file format: "brk1-" followed by 64 characters that encode
// the secret, the creation time and a checksum.
func (k Key) Secret() string {
	body := binary.BigEndian.AppendUint64(k.secret[:], uint64(k.created)<<(64-8*timeBytes))[:len(k.secret)+timeBytes]
	return keyPrefix + keyText.EncodeToString(append(body, sumOf(body)...))
}

func sumOf(body []byte) []byte {
	sum := sha256.Sum256(append([]byte("bucket-relay/1 sum"), body...))
	return sum[:sumBytes]
}

// ID returns the public ID of the network key.
func (k Key) ID() KeyID { return KeyID(k.derive("id", 4)) }

// String returns the public ID, so that logs and errors cannot reveal the secret by accident.
func (k Key) String() string { return k.ID().String() }

// GoString is String, for %#v.
func (k Key) GoString() string { return k.String() }

// derive returns pseudorandom bytes for a purpose, using HKDF-SHA256. They reveal nothing about the
// network key or about other derived values.
func (k Key) derive(purpose string, length int) []byte {
	out, err := hkdf.Key(sha256.New, k.secret[:], nil, "bucket-relay/1 "+purpose, length)
	if err != nil {
		panic(fmt.Sprintf("keyring: derive %s: %v", purpose, err)) // only for more than 8,160 bytes
	}
	return out
}

// KeyID is the public ID of a network key. It reveals nothing about the secret.
type KeyID [4]byte

// String returns a form such as k:7f3a91c2.
func (id KeyID) String() string { return "k:" + hex.EncodeToString(id[:]) }

// MarshalText is String, for logs and JSON.
func (id KeyID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

func parseKeyID(text string) (id KeyID, err error) {
	raw, err := hex.DecodeString(strings.TrimPrefix(text, "k:"))
	if err != nil || len(raw) != len(id) {
		return id, ErrToken
	}
	return KeyID(raw), nil
}
