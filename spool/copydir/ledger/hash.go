package ledger

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strconv"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Sum is the first half of a SHA-256.
type Sum [16]byte

// SumOf returns the sum of a text. The sum of a name is the key of its record.
func SumOf(text string) Sum {
	full := sha256.Sum256([]byte(text))
	return Sum(full[:])
}

// MarshalText implements encoding.TextMarshaler.
func (s Sum) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, s[:]), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (s *Sum) UnmarshalText(text []byte) error {
	if len(text) != 2*len(s) {
		return hex.ErrLength
	}
	_, err := hex.Decode(s[:], text)
	return err
}

// Stamp is a hash of a file's size and times. It omits the device and the inode, which a remount can change.
type Stamp uint64

// StampOf returns the stamp of a file.
func StampOf(st disk.Stat) Stamp {
	fields := make([]byte, 0, 24)
	for _, n := range [...]int64{st.Size, st.MTime.UnixNano(), st.Changed().UnixNano()} {
		fields = binary.BigEndian.AppendUint64(fields, uint64(n))
	}
	full := sha256.Sum256(fields)
	return Stamp(binary.BigEndian.Uint64(full[:]))
}

// String returns the stamp in hexadecimal.
func (s Stamp) String() string { return strconv.FormatUint(uint64(s), 16) }

// CancelledDigest recognizes a cancelled file after a chmod or a chown, until its content has been read.
func CancelledDigest(st disk.Stat) Sum { return SumOf(fmt.Sprint(st.Size, st.MTime.UnixNano())) }

// ProvisionalDigest recognizes a skipped file after a chmod or a restore, until its content has been read.
func ProvisionalDigest(v remote.Version) Sum { return SumOf(fmt.Sprint(v.Size, v.ModTime.Unix())) }
