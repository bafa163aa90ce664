package membership

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
	"uuid"
)

// Role is a node's role in raft.
type Role string

// The roles. An unknown role is treated as RoleNone.
const (
	RoleNone     Role = "" // not part of a network yet
	RoleLeader   Role = "leader"
	RoleVoter    Role = "voter"
	RoleNonvoter Role = "nonvoter" // has the log, does not vote
	RoleFollower Role = "follower" // follows the table without raft
)

// Intent is what a node is about to do. It is announced in advance, because gossip does not say why
// a node went away.
type Intent string

// The intents.
const (
	IntentNone  Intent = ""
	IntentStop  Intent = "stop"  // stops temporarily and stays a member
	IntentLeave Intent = "leave" // leaves the network permanently
)

// Limits on the fields of Meta.
const (
	MaxNameBytes      = 64
	MaxAdvertiseBytes = 253 // of a DNS name, RFC 1035 §2.3.4
	KeyBytes          = 4
	MaxKeys           = 16
)

// Meta is the metadata that a node gossips about itself. Its encoding, shown in the package
// comment, takes at most 449 of the permitted 480 bytes.
type Meta struct {
	NodeID      string // lower-case UUID that identifies the node; generated once
	NetworkID   string // lower-case UUID; empty until known
	Name        string // display name; UTF-8 without control characters, at most MaxNameBytes
	Incarnation uint64 // increases at each start of the node; unrelated to memberlist's counter of that name
	HTTPPort    int    // 0 to 65535; 0 is "none"
	RaftPort    int    // likewise
	Advertise   string // IP or DNS name that others dial for HTTP and raft; empty: the gossip address
	Expect      int    // number of nodes expected to form the network, 0 to 65535; 0 is unset
	HasState    bool   // has raft state on disk
	Role        Role
	Intent      Intent
	Level       int    // highest level of replicated commands it understands, 0 to 65535
	Keys        string // concatenated public names of its network keys, KeyBytes each; at most MaxKeys
	// NetworkGeneration is the generation of the network that the node belongs to. It is 0 for the first generation.
	NetworkGeneration uint64
	RaftHealth        RaftHealth
	// FoundingInboxes is the number of inboxes that the node registers in a network that it is forming with other nodes.
	// It is 0 soon afterwards.
	FoundingInboxes uint8
}

// RaftHealth is a node's own view of its raft server. It is zero for a healthy node.
type RaftHealth struct {
	NoContact  bool   // no leader has reached the node for some seconds
	NoDisk     bool   // the node has suspended raft because its disk is full, hangs or has failed
	SlowSyncMS uint16 // duration of a sync if the disk is slow
}

// Validate reports all problems with m. Each wraps ErrMeta.
func (m Meta) Validate() error {
	var errs []error
	bad := func(wrong bool, format string, args ...any) {
		if wrong {
			errs = append(errs, fmt.Errorf("%w: "+format, append([]any{ErrMeta}, args...)...))
		}
	}
	bad(!isUUID(m.NodeID), "node id %q is not a UUID in lower case", m.NodeID)
	bad(m.NetworkID != "" && !isUUID(m.NetworkID), "network id %q is not a UUID in lower case", m.NetworkID)
	bad(!isName(m.Name), "name %q is not 1 to %d bytes of plain text", m.Name, MaxNameBytes)
	bad(!isHostText(m.Advertise), "advertised host %q is neither an IP address nor a DNS name", m.Advertise)
	bad(len(m.Keys)%KeyBytes != 0 || len(m.Keys) > MaxKeys*KeyBytes, "invalid length of %d bytes for the network key IDs", len(m.Keys))
	for _, n := range []struct {
		what  string
		value int
	}{{"HTTP port", m.HTTPPort}, {"raft port", m.RaftPort}, {"expect", m.Expect}, {"level", m.Level}} {
		bad(n.value < 0 || n.value > math.MaxUint16, "%s %d is not from 0 to 65535", n.what, n.value)
	}
	return errors.Join(errs...)
}

// gossipName returns the memberlist name of this incarnation of the node.
func (m Meta) gossipName() string { return m.NodeID + "." + strconv.FormatUint(m.Incarnation, 10) }

// isUUID reports whether s is a non-zero lower-case UUID.
func isUUID(s string) bool {
	id, err := parseUUID(s)
	return err == nil && id != uuid.Nil()
}

// isName reports whether s is a valid display name for a node.
func isName(s string) bool {
	return s != "" && len(s) <= MaxNameBytes && utf8.ValidString(s) &&
		!strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) })
}

// isHostText reports whether s has only characters that occur in IP addresses and DNS names. It
// does not check that the host exists.
func isHostText(s string) bool {
	return len(s) <= MaxAdvertiseBytes && !strings.ContainsFunc(s, func(r rune) bool {
		isLetter := (r >= 'a' && r <= 'z') || (r >= 'A' && r <= 'Z')
		isDigit := r >= '0' && r <= '9'
		return !isLetter && !isDigit && !strings.ContainsRune(".-_:", r)
	})
}

// maxMetaBytes bounds encoded metadata. memberlist panics above 512.
const maxMetaBytes = 480

const (
	metaFormat = 1
	// A node uses the lowest revision that has all of its fields.
	revisionKeys       = 1
	revisionGeneration = 2
	revisionRaftHealth = 3
	revisionFounding   = 4
	metaRevision       = revisionFounding
	metaFixed          = 53 // bytes before the name
	flagHasState       = 1
	// The flags of RaftHealth.
	flagNoContact = 1
	flagNoDisk    = 2
)

// A role or intent is encoded as its index in these lists. Other releases read those numbers, so
// only append to the lists.
var (
	roleCodes   = []Role{RoleNone, RoleLeader, RoleVoter, RoleNonvoter, RoleFollower}
	intentCodes = []Intent{IntentNone, IntentStop, IntentLeave}
)

// encode returns m in the format shown in the package comment. It returns ErrMeta if m is invalid.
func (m Meta) encode() ([]byte, error) {
	if err := m.Validate(); err != nil {
		return nil, err
	}
	node, _ := parseUUID(m.NodeID)
	var network [16]byte
	if m.NetworkID != "" {
		network, _ = parseUUID(m.NetworkID)
	}
	b := make([]byte, 0, metaFixed+2+len(m.Name)+len(m.Advertise))
	b = append(b, metaFormat, m.revision())
	b = append(append(b, node[:]...), network[:]...)
	b = binary.BigEndian.AppendUint64(b, m.Incarnation)
	for _, n := range []int{m.HTTPPort, m.RaftPort, m.Expect, m.Level} {
		b = binary.BigEndian.AppendUint16(b, uint16(n)) // range checked by Validate
	}
	var flags byte
	if m.HasState {
		flags |= flagHasState
	}
	b = append(b, flags, codeOf(roleCodes, m.Role), codeOf(intentCodes, m.Intent))
	b = append(append(b, byte(len(m.Name))), m.Name...)
	b = append(append(b, byte(len(m.Advertise))), m.Advertise...)
	if m.revision() >= revisionKeys {
		b = append(append(b, byte(len(m.Keys))), m.Keys...)
	}
	if m.revision() >= revisionGeneration {
		b = binary.BigEndian.AppendUint64(b, m.NetworkGeneration)
	}
	if m.revision() >= revisionRaftHealth {
		b = binary.BigEndian.AppendUint16(append(b, m.RaftHealth.flags()), m.RaftHealth.SlowSyncMS)
	}
	if m.revision() >= revisionFounding {
		b = append(b, m.FoundingInboxes)
	}
	return b, nil
}

// revision returns the lowest revision that has all fields of m.
func (m Meta) revision() byte {
	switch {
	case m.FoundingInboxes > 0:
		return revisionFounding
	case m.RaftHealth != RaftHealth{}:
		return revisionRaftHealth
	case m.NetworkGeneration > 0:
		return revisionGeneration
	case m.Keys != "":
		return revisionKeys
	}
	return 0
}

func (h RaftHealth) flags() (flags byte) {
	if h.NoContact {
		flags |= flagNoContact
	}
	if h.NoDisk {
		flags |= flagNoDisk
	}
	return flags
}

// decodeMeta decodes another node's metadata. The input is untrusted: every length is checked, and
// the result satisfies Validate. Unknown fields of a later revision are ignored. It returns
// ErrFormat for an unknown format and ErrMeta for any other problem.
func decodeMeta(b []byte) (Meta, error) {
	if len(b) > 0 && b[0] != metaFormat {
		return Meta{}, fmt.Errorf("%w: format %d (this release reads format %d)", ErrFormat, b[0], metaFormat)
	}
	if len(b) < metaFixed+2 || len(b) > maxMetaBytes {
		return Meta{}, fmt.Errorf("%w: invalid length of %d bytes", ErrMeta, len(b))
	}
	later := b[1] > metaRevision
	m := Meta{
		NodeID:      uuid.UUID(b[2:18]).String(),
		Incarnation: binary.BigEndian.Uint64(b[34:]),
		HTTPPort:    uint16At(b, 42),
		RaftPort:    uint16At(b, 44),
		Expect:      uint16At(b, 46),
		Level:       uint16At(b, 48),
		HasState:    b[50]&flagHasState != 0,
	}
	if network := uuid.UUID(b[18:34]); network != uuid.Nil() {
		m.NetworkID = network.String()
	}
	known := b[50]&^flagHasState == 0 && int(b[51]) < len(roleCodes) && int(b[52]) < len(intentCodes)
	if !known && !later {
		return Meta{}, fmt.Errorf("%w: unknown flags, role or intent", ErrMeta)
	}
	m.Role = valueOf(roleCodes, b[51])
	m.Intent = valueOf(intentCodes, b[52])
	rest := b[metaFixed:]
	var err error
	m.Name, rest, err = cutText(rest)
	if err != nil {
		return Meta{}, err
	}
	m.Advertise, rest, err = cutText(rest)
	if err != nil {
		return Meta{}, err
	}
	if rest, err = m.decodeRevisions(b[1], rest); err != nil {
		return Meta{}, err
	}
	if len(rest) > 0 && !later {
		return Meta{}, fmt.Errorf("%w: %d trailing bytes", ErrMeta, len(rest))
	}
	return m, m.Validate()
}

// decodeRevisions decodes the fields that the revisions have appended, and returns the bytes after them.
func (m *Meta) decodeRevisions(revision byte, b []byte) (rest []byte, err error) {
	if revision >= revisionKeys {
		m.Keys, b, err = cutText(b)
		if err != nil {
			return nil, err
		}
	}
	if revision >= revisionGeneration {
		if len(b) < 8 {
			return nil, fmt.Errorf("%w: truncated", ErrMeta)
		}
		m.NetworkGeneration = binary.BigEndian.Uint64(b)
		b = b[8:]
	}
	if revision >= revisionRaftHealth {
		if len(b) < 3 {
			return nil, fmt.Errorf("%w: truncated", ErrMeta)
		}
		m.RaftHealth = RaftHealth{NoContact: b[0]&flagNoContact != 0, NoDisk: b[0]&flagNoDisk != 0, SlowSyncMS: binary.BigEndian.Uint16(b[1:])}
		if revision <= metaRevision && b[0] != m.RaftHealth.flags() {
			return nil, fmt.Errorf("%w: unknown flags of raft", ErrMeta)
		}
		b = b[3:]
	}
	if revision >= revisionFounding {
		if len(b) < 1 {
			return nil, fmt.Errorf("%w: truncated", ErrMeta)
		}
		m.FoundingInboxes = b[0]
		b = b[1:]
	}
	if revision <= metaRevision && revision != m.revision() {
		return nil, fmt.Errorf("%w: revision %d without its field", ErrMeta, revision)
	}
	return b, nil
}

// cutText reads a string with a one-byte length prefix from the front of b.
func cutText(b []byte) (text string, rest []byte, err error) {
	if len(b) == 0 || len(b)-1 < int(b[0]) {
		return "", nil, fmt.Errorf("%w: truncated", ErrMeta)
	}
	end := 1 + int(b[0])
	return string(b[1:end]), b[end:], nil
}

func uint16At(b []byte, at int) int { return int(binary.BigEndian.Uint16(b[at:])) }

// codeOf returns the wire code of a value, or 0 if it has none.
func codeOf[T comparable](codes []T, value T) byte { return byte(max(slices.Index(codes, value), 0)) }

// valueOf is the inverse of codeOf. An unknown code from a later revision is treated as 0.
func valueOf[T any](codes []T, code byte) T {
	if int(code) < len(codes) {
		return codes[code]
	}
	return codes[0]
}

// parseUUID parses a UUID in the form of RFC 9562 §4. It accepts only lower case, so that equal ids
// are equal strings.
func parseUUID(s string) (uuid.UUID, error) {
	id, err := uuid.Parse(s)
	if err != nil || id.String() != s {
		return uuid.Nil(), fmt.Errorf("%w: %q is not a UUID in lower case", ErrMeta, s)
	}
	return id, nil
}

// nodeIDOf returns the node id in an untrusted gossip name, or "" if there is no valid id.
func nodeIDOf(gossipName string) string {
	id, _, _ := strings.Cut(gossipName, ".")
	if _, err := parseUUID(id); err != nil {
		return ""
	}
	return id
}
