package spool

import (
	"cmp"
	"fmt"
	"path"
	"strconv"
	"strings"
)

// An inbox derives the Origin of each job from the job's upload. The consumer then states a Run with each result, so that
// the results' inbox knows which results belong together, and which are the newer ones. The derivations must never change,
// because nodes of different versions must agree.

// maxShownBytes limits each text of a [Run], so that a tag fits into a symbolic link on every file system.
const maxShownBytes = 160

// InputID identifies an input across its versions. It has 32 lower-case hexadecimal digits.
type InputID string

// Branch distinguishes the jobs that a chain makes of one input. It has 32 lower-case hexadecimal digits.
type Branch string

// Trunk is the Branch of the input's own job.
const Trunk Branch = "00000000000000000000000000000000"

// Sub returns a branch below b.
func (b Branch) Sub(name string) Branch { return Branch(digestOf("branch", string(b), name)) }

func digestOf(parts ...string) string { return string(NewFileID([]byte(strings.Join(parts, "\n")))) }

// Version is the place of one version of an input in its sender's order.
//
// The text form is <run, hex>.<seq, hex>.<resend, hex>.
type Version struct {
	Position Position
	// Resend is the seq of the job's id, because a resend from an archive has the position of its original. It is 0 for a
	// copied file, whose resend has a new position. [Arrival.Retry] raises it, unless the job has a [Lane].
	Resend uint64
}

// Compare orders two versions of one input like [cmp.Compare]. The times decide if a sender has lost a position.
func (v Version) Compare(other Version) int {
	if !v.Position.IsExact() || !other.Position.IsExact() {
		return cmp.Or(cmp.Compare(v.Position.Seq, other.Position.Seq), cmp.Compare(v.Resend, other.Resend))
	}
	return cmp.Or(v.Position.Compare(other.Position), cmp.Compare(v.Resend, other.Resend))
}

// LatestSeq returns the time at which the version was claimed, resent or retried, as a seq.
func (v Version) LatestSeq() uint64 { return max(v.Position.Seq, v.Resend) }

// String returns the text form.
func (v Version) String() string {
	return fmt.Sprintf("%x.%x.%x", v.Position.Run, v.Position.Seq, v.Resend)
}

// MarshalText encodes the version as String does.
func (v Version) MarshalText() ([]byte, error) { return []byte(v.String()), nil }

// UnmarshalText reads the text form. Errors wrap ErrID.
func (v *Version) UnmarshalText(text []byte) error {
	at := max(0, strings.LastIndexByte(string(text), '.'))
	position, err := ParsePosition(string(text[:at]))
	if err != nil {
		return err
	}
	resend, err := strconv.ParseUint(string(text[at+1:]), 16, 64)
	if err != nil {
		return fmt.Errorf("%w: %.60q is not a version", ErrID, text)
	}
	*v = Version{Position: position, Resend: resend}
	return nil
}

// Input names a job's file for a person. A worker states it, so it is untrusted.
type Input struct {
	Sender string `json:"sender,omitempty"`
	// Path is the file's path at that sender. A path of more than 160 bytes is shortened; see [ShortenPath].
	Path string `json:"path"`
}

// ShortenPath returns a path as an [Input] has it. An ellipsis replaces the beginning of a long path.
func ShortenPath(path string) string {
	const ellipsis = "…"
	if len(path) <= maxShownBytes {
		return path
	}
	return ellipsis + strings.ToValidUTF8(path[len(path)-maxShownBytes+len(ellipsis):], "")
}

// IsShortened reports whether the path may lack its beginning.
func (in Input) IsShortened() bool { return strings.HasPrefix(in.Path, "…") }

// Spread says how many inboxes are meant to get a job. Its values appear in tags and in the file protocol.
type Spread string

// The spreads.
const (
	SpreadUnknown Spread = ""  // as in version 0.12.0
	SpreadOne     Spread = "1" // a second run is a repeat, whatever its results are
	SpreadAll     Spread = "a" // mode all: the run of each inbox counts, unless its results are identical to another's
)

// Lane is the way of a job through one inbox of its first pool, if other inboxes may get the job too. A retry in one lane
// is no new version of the input, because the results of the other lanes must stay. Any other job has the zero value.
type Lane struct {
	Inbox NameSum // of the collector's id
	Retry uint64  // see [Arrival.Retry]
}

// Origin says of which input a job is. In a chain, that is the input of the first pool.
type Origin struct {
	// Root identifies the input: the first sender and the copied path, or the first claim of the moved file. Version 0.12.0
	// states none, and Input then takes its place.
	Root InputID
	// Input also depends on the pools that precede this job's pool in a chain.
	Input   InputID
	Branch  Branch
	Version Version
	// IsCopied reports that the input is a file of a copied directory, so that its path identifies it.
	IsCopied bool
	First    Input
	// Source identifies the copied directory even if its sender has lost the outbox. It is "" if that is unknown.
	Source NameSum
	// Deleted is [Arrival.Deleted] of the input.
	Deleted PathSums
	Spread  Spread
	Lane    Lane
	// FirstPool is "" in the first pool of a chain.
	FirstPool PoolSum
	// Resent is [Arrival.Resent] of the input. Unlike Version.Resend, it is the same for two pools that get the input.
	Resent uint64
}

// NewOrigin returns the origin of an upload that is no result. owner names the sender's credentials, and id is the
// file's id before any move. Each file that passes through an outbox is an input of its own, even under a used name.
func NewOrigin(a Arrival, owner string, id ID) Origin {
	o := Origin{
		Branch:   Trunk,
		Version:  Version{Position: a.Position, Resend: a.Retry},
		IsCopied: a.IsCopied(),
		First:    Input{Sender: a.From, Path: ShortenPath(a.Name)},
		Spread:   SpreadOne,
	}
	if id.IsFixed() {
		o.Spread = SpreadAll
		o.Lane = Lane{Inbox: SumOfName(a.Collector), Retry: a.Retry}
		o.Version.Resend = 0
	}
	outbox := id.Spool.String()
	if !o.IsCopied {
		o.Version.Resend = max(id.Seq, o.Version.Resend)
		o.Resent = a.Resent
		o.Input = InputID(digestOf("input", owner, outbox, a.Position.String(), a.Name))
		o.Root = InputID(digestOf("root", owner, outbox, strconv.FormatUint(a.Position.Seq, 16), a.Name))
		return o
	}
	o.Input = InputID(digestOf("input", owner, outbox, "", a.Name))
	o.Root = o.Input
	o.Deleted = a.Deleted
	if hasName := a.From != "" && a.From != UnknownSender; hasName && a.Source != "" {
		o.Source = SumOfName(owner + "\n" + strings.ToLower(a.From) + "\n" + a.Source)
	}
	return o
}

// TagLine returns the line of a tag for the job with the given path. pool is the cluster of the job's inbox, or "" if
// the tag has a [WorkerTag].
func (o Origin) TagLine(name, pool string) string {
	fields := append(o.fields(), string(SumOfName(path.Base(name))))
	fields = append(fields, o.lineageFields()...)
	return OriginTag + strings.Join(append(fields, pool), ";")
}

// fields returns the fields that version 0.12.0 knows.
func (o Origin) fields() []string {
	return []string{
		string(o.Input), string(o.Branch), o.Version.String(), formatFlag(o.IsCopied),
		encodeText(o.First.Sender), encodeText(o.First.Path),
	}
}

func (p *fieldParser) origin() (o Origin) {
	o.Input = InputID(p.hex(fileIDBytes))
	o.Root = o.Input
	o.Branch = Branch(p.hex(fileIDBytes))
	p.require(o.Version.UnmarshalText([]byte(p.next())) == nil)
	o.IsCopied = p.flag()
	o.First = p.input()
	return o
}

// lineageFields returns the other fields. The root is empty if it equals the input. A lane follows the spread, as in
// <spread>.<inbox>.<retry, hex>.
func (o Origin) lineageFields() []string {
	root := o.Root
	if root == o.Input {
		root = ""
	}
	spread := string(o.Spread)
	if o.Lane.Inbox != "" {
		spread += fmt.Sprintf(".%s.%x", o.Lane.Inbox, o.Lane.Retry)
	}
	return []string{string(root), string(o.Source), string(o.Deleted), spread, string(o.FirstPool), strconv.FormatUint(o.Resent, 16)}
}

func (p *fieldParser) lineage(o *Origin) {
	o.Root = cmp.Or(InputID(p.optionalHex(fileIDBytes)), o.Input)
	o.Source = NameSum(p.optionalHex(nameSumBytes))
	o.Deleted = PathSums(p.next())
	p.require(o.Deleted.IsValid())
	parts := fieldParser{fields: strings.Split(p.next(), ".")}
	if spread := Spread(parts.next()); spread == SpreadOne || spread == SpreadAll {
		o.Spread = spread
	}
	if parts.hasMore() {
		o.Lane.Inbox = NameSum(parts.hex(nameSumBytes))
		o.Lane.Retry = parts.seq()
	}
	p.require(!parts.isInvalid)
	o.FirstPool = PoolSum(p.optionalHex(poolSumBytes))
	o.Resent = p.seq()
}
