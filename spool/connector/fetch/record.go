package fetch

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// state says what has been done with a recorded version.
type state string

const (
	published state = "published" // it is in the outbox or has been, or it is still staged and due
	skipped   state = "skipped"   // it was never fetched, so it is never removed
	removed   state = "removed"   // it was published, and then deleted or moved on the server
	forgotten state = "forgotten" // appears only in the file, where it cancels the earlier lines of a name
)

// record is what the fetcher knows about the latest version of a remote name.
type record struct {
	remote.Version
	state  state
	as     string // the name in the outbox, if the version was published
	missed bool   // the last complete listing lacked the name

	// confirmedAt is when a listing first showed the version after its download, or when it was skipped. absentAt is when
	// its name was found to be missing, if the record is kept nevertheless. Both are Unix times, or 0.
	confirmedAt, absentAt int64
	shift                 time.Duration // by which the server's time for the version has moved; see absorbShifts

	// mayBeMessage is set if the version may come from a mailbox. It matters only while confirmedAt is 0. The records
	// of release 0.5.0 lack it, because their confirmedAt is 0 even if listings have shown the file for years.
	mayBeMessage bool

	// The numbers of the last listings that had the name, and this version of it. They are not stored.
	nameListed, versionListed uint32
}

// listedTime returns the time that the server lists for the recorded version.
func (r *record) listedTime() time.Time { return r.ModTime.Add(r.shift) }

// covers reports whether a listed version of the record's name needs no download. An object that is uploaded again with
// the same content keeps its ETag. It is a new file if the earlier object has been removed or absent, or if isStrict is set.
// That is necessary if the file would otherwise be removed unfetched, or if its ETag is no checksum.
func (r *record) covers(v remote.Version, isStrict bool) bool {
	v.ModTime = v.ModTime.Add(-r.shift)
	if isStrict || r.state == removed || r.absentAt != 0 {
		return r.Same(v)
	}
	return r.SameContent(v)
}

// compareVersions orders versions from the oldest to the newest, and then by name.
func compareVersions(a, b remote.Version) int {
	return cmp.Or(a.ModTime.Compare(b.ModTime), strings.Compare(a.Name, b.Name))
}

// shortHash returns the first 128 bits of a text's SHA-256 in hexadecimal.
func shortHash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:16])
}

// stagedID identifies the staged file of a version.
func stagedID(v remote.Version) string {
	return shortHash(fmt.Sprintf("%d %d %x %x", v.Size, v.ModTime.Unix(), v.Name, v.ETag))
}

// appendTo appends the record's line. See the package comment for the format.
func (r *record) appendTo(b []byte) []byte {
	as := r.as
	if as == r.Name {
		as = ""
	}
	text := fmt.Sprintf("%s %t %d %d %q %q %q", r.state, r.missed, r.Size, r.ModTime.Unix(), r.Name, r.ETag, as)
	if r.mayBeMessage || r.confirmedAt != 0 || r.absentAt != 0 || r.shift != 0 {
		text += fmt.Sprintf(" 2 %d %d %d", r.confirmedAt, r.absentAt, r.shift/time.Second)
	}
	return connector.AppendLine(b, text)
}

func parseRecord(text string) (*record, error) {
	p := fieldParser{rest: text}
	r := &record{}
	if i := slices.Index(states, state(p.word())); i >= 0 {
		r.state = states[i]
	}
	r.missed = p.word() == "true"
	r.Size = p.number()
	r.ModTime = time.Unix(p.number(), 0).UTC()
	r.Name = p.quoted()
	r.ETag = p.quoted()
	r.as = cmp.Or(p.quoted(), r.Name)
	if format := p.word(); format == "2" {
		r.confirmedAt = p.number()
		r.absentAt = p.number()
		r.shift = time.Duration(p.number()) * time.Second
		r.mayBeMessage = r.confirmedAt == 0 && r.absentAt == 0 && r.shift == 0
	}
	if p.failed || r.state == "" {
		return nil, fmt.Errorf("unknown record %.60q", text)
	}
	return r, nil
}

var states = []state{published, skipped, removed, forgotten}

// fieldParser reads fields that are separated by spaces.
type fieldParser struct {
	rest   string
	failed bool
}

func (p *fieldParser) word() (word string) {
	word, p.rest, _ = strings.Cut(p.rest, " ")
	return word
}

func (p *fieldParser) number() int64 {
	n, err := strconv.ParseInt(p.word(), 10, 64)
	p.failed = p.failed || err != nil
	return n
}

func (p *fieldParser) quoted() string {
	quoted, _ := strconv.QuotedPrefix(p.rest) // Unquote rejects the empty result of an error
	p.rest = strings.TrimPrefix(p.rest[len(quoted):], " ")
	text, err := strconv.Unquote(quoted)
	p.failed = p.failed || err != nil
	return strings.Clone(text) // a substring would keep the whole line in memory
}
