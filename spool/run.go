package spool

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// A worker's inbox derives the Origin of each job from the job's upload. The worker then states a Run with each result,
// so that the results' inbox knows which results belong together, and which are the newer ones. The derivations must
// never change, because nodes of different versions must agree.

const (
	// MaxRunResults is the number of results that one run may have.
	MaxRunResults = 1_000_000
	// maxShownBytes limits each text of a [Run], so that a tag fits into a symbolic link on every file system.
	maxShownBytes = 160
	runIDBytes    = 8
	nameSumBytes  = 8
	// maxSuffixes is the number of suffixes that [NameSum.Restore] tries to remove.
	maxSuffixes = 4
)

// InputID identifies an input across its versions. It has 32 lower-case hexadecimal digits.
type InputID string

// Branch distinguishes the jobs that a chain makes of one input. It has 32 lower-case hexadecimal digits.
type Branch string

// Trunk is the Branch of the input's own job.
const Trunk Branch = "00000000000000000000000000000000"

func digestOf(parts ...string) string { return string(NewFileID([]byte(strings.Join(parts, "\n")))) }

// Version is the place of one version of an input in its sender's order.
//
// The text form is <run, hex>.<seq, hex>.<resend, hex>.
type Version struct {
	Position Position
	// Resend is the seq of the job's id, because a resend from an archive has the position of its original. It is 0 for a
	// copied file, whose resend has a new position.
	Resend uint64
}

// Compare orders two versions of one input like [cmp.Compare].
func (v Version) Compare(other Version) int {
	return cmp.Or(v.Position.Compare(other.Position), cmp.Compare(v.Resend, other.Resend))
}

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

// NameSum is a hash of a name. It has 16 lower-case hexadecimal digits.
type NameSum string

// SumOfName returns the NameSum of a name or a path.
func SumOfName(name string) NameSum {
	sum := sha256.Sum256([]byte(name))
	return NameSum(hex.EncodeToString(sum[:nameSumBytes]))
}

var numberSuffix = regexp.MustCompile(`~[0-9]+`)

// Restore returns the name that has the sum, given that name with suffixes from [SuffixedName]. It returns any other
// name unchanged.
func (s NameSum) Restore(name string) string {
	suffixes := numberSuffix.FindAllStringIndex(name, -1)
	candidates := []string{name}
	for _, at := range slices.Backward(suffixes[max(0, len(suffixes)-maxSuffixes):]) {
		for _, longer := range candidates {
			candidates = append(candidates, longer[:at[0]]+longer[at[1]:])
		}
	}
	for _, candidate := range candidates[1:] {
		if SumOfName(candidate) == s {
			return candidate
		}
	}
	return name
}

// Origin says of which input a job is. In a chain, that is the input of the first pool.
type Origin struct {
	// Input also depends on the pools that precede this job's pool in a chain.
	Input   InputID
	Branch  Branch
	Version Version
	// IsCopied reports that the input is a file of a copied directory, so that its path identifies it.
	IsCopied bool
	First    Input
}

// NewOrigin returns the origin of an upload that is no result. owner names the sender's credentials, and id is the
// file's id before any move. Each file that passes through an outbox is an input of its own, even under a used name.
func NewOrigin(a Arrival, owner string, id ID) Origin {
	o := Origin{
		Branch:   Trunk,
		Version:  Version{Position: a.Position},
		IsCopied: a.Confirmed != nil, // only a copied directory keeps tallies
		First:    Input{Sender: a.From, Path: ShortenPath(a.Name)},
	}
	claim := ""
	if !o.IsCopied {
		claim = a.Position.String()
		o.Version.Resend = id.Seq
	}
	o.Input = InputID(digestOf("input", owner, id.Spool.String(), claim, a.Name))
	return o
}

// TagLine returns the line of a tag for the job with the given path.
func (o Origin) TagLine(name string) string {
	return OriginTag + strings.Join(append(o.fields(), string(SumOfName(path.Base(name)))), ";")
}

const originFields = 6

func (o Origin) fields() []string {
	return []string{
		string(o.Input), string(o.Branch), o.Version.String(), formatFlag(o.IsCopied),
		encodeText(o.First.Sender), encodeText(o.First.Path),
	}
}

func (p *fieldParser) origin() (o Origin) {
	o.Input = InputID(p.hex(fileIDBytes))
	o.Branch = Branch(p.hex(fileIDBytes))
	p.require(o.Version.UnmarshalText([]byte(p.next())) == nil)
	o.IsCopied = p.flag()
	o.First = p.input()
	return o
}

// Run is what a result states about the attempt that has made it.
//
// The text form has these fields, separated by semicolons. Texts are in unpadded base64url, and flags are 0 or 1. A
// parser ignores further fields.
//
//	input;branch;version;copied;first sender;first path;pool;id;results;last;name sum;sender;path
type Run struct {
	Origin
	// Pool is the cluster of the worker. A collector accepts a Run only from a sender that may collect for that cluster.
	Pool string
	// ID is random. It has 16 lower-case hexadecimal digits.
	ID string
	// Results is the number of the run's results, from 1 to MaxRunResults.
	Results int
	// IsLast is set for one result. Its receipt proves that the whole run is published.
	IsLast bool
	// Name is the sum of the result's path as the command has chosen it. An outbox may have added a suffix since.
	Name NameSum
	// Via is the job's own file in a chain, and otherwise zero.
	Via Input
}

// NewRun begins a run of the job with the given tag and path. It also returns that path without a suffix that the
// worker's inbox has added to a version of a copied file. ok is false if the tag has no origin. The caller sets Results,
// IsLast and Name.
func NewRun(inputTag, inputPath string) (_ Run, original string, ok bool) {
	p := fieldParser{fields: strings.Split(tagLine(inputTag, OriginTag), ";")}
	r := Run{Origin: p.origin(), Pool: tagLine(inputTag, WorkerTag)}
	sum := NameSum(p.hex(nameSumBytes))
	if p.isInvalid || r.Pool == "" {
		return Run{}, inputPath, false
	}
	if r.IsCopied {
		dir, base := path.Split(inputPath)
		inputPath = dir + sum.Restore(base)
	}
	if r.Branch != Trunk {
		r.Via = Input{Sender: SenderOf(inputTag), Path: ShortenPath(inputPath)}
	}
	var id [runIDBytes]byte
	_, _ = rand.Read(id[:]) // never fails, see crypto/rand
	r.ID = hex.EncodeToString(id[:])
	return r, inputPath, true
}

// RunOf returns the run in the tag of a worker's output, or nil if it has no valid one.
func RunOf(tag string) *Run {
	line := tagLine(tag, RunTag)
	if line == "" {
		return nil
	}
	r, _ := ParseRun(line)
	return r
}

// ParseRun reads the text form. The caller must validate Pool. Errors wrap ErrID.
func ParseRun(text string) (*Run, error) {
	p := fieldParser{fields: strings.SplitN(text, ";", originFields+8)}
	r := &Run{Origin: p.origin()}
	r.Pool = p.next()
	r.ID = p.hex(runIDBytes)
	r.Results, _ = strconv.Atoi(p.next())
	r.IsLast = p.flag()
	r.Name = NameSum(p.hex(nameSumBytes))
	r.Via = p.input()
	p.require(r.Results >= 1 && r.Results <= MaxRunResults)
	p.require(r.Results > 1 || r.IsLast)
	if p.isInvalid {
		return nil, fmt.Errorf("%w: %.60q is not a run", ErrID, text)
	}
	return r, nil
}

// String returns the text form.
func (r Run) String() string {
	return strings.Join(append(r.fields(), r.Pool, r.ID, strconv.Itoa(r.Results), formatFlag(r.IsLast), string(r.Name),
		encodeText(r.Via.Sender), encodeText(r.Via.Path)), ";")
}

// MarshalText encodes the run as String does.
func (r Run) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText reads the text form.
func (r *Run) UnmarshalText(text []byte) error {
	parsed, err := ParseRun(string(text))
	if err != nil {
		return err
	}
	*r = *parsed
	return nil
}

// Owner returns the id under which an inbox records the run's input. It depends on the pool, so a worker cannot affect
// the results of another pool.
func (r Run) Owner() InputID { return InputID(digestOf("pool", string(r.Input), r.Pool)) }

// Onward returns the origin of the job that a result with the given path becomes in the next pool.
func (r Run) Onward(name string) Origin {
	o := r.Alone(name).Origin
	o.Input = r.Owner()
	return o
}

// Alone returns the run of a result with the given path that does not wait for the other results.
func (r Run) Alone(name string) Run {
	r.Branch = Branch(digestOf("branch", string(r.Branch), r.Name.Restore(name)))
	r.Results = 1
	r.IsLast = true
	return r
}

// JobPath returns the path of the job's own file.
func (r Run) JobPath() string { return cmp.Or(r.Via.Path, r.First.Path) }

func formatFlag(isSet bool) string {
	if isSet {
		return "1"
	}
	return "0"
}

func encodeText(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }

// fieldParser reads the fields of an Origin or a Run in their order, and remembers whether any was invalid.
type fieldParser struct {
	fields    []string
	isInvalid bool
}

func (p *fieldParser) require(isValid bool) { p.isInvalid = p.isInvalid || !isValid }

func (p *fieldParser) next() string {
	if len(p.fields) == 0 {
		p.isInvalid = true
		return ""
	}
	field := p.fields[0]
	p.fields = p.fields[1:]
	return strings.Clone(field)
}

func (p *fieldParser) hex(bytes int) string {
	field := p.next()
	p.require(isHexOf(field, bytes))
	return field
}

func (p *fieldParser) flag() bool {
	field := p.next()
	p.require(field == "0" || field == "1")
	return field == "1"
}

func (p *fieldParser) text() string {
	raw, err := base64.RawURLEncoding.DecodeString(p.next())
	p.require(err == nil && len(raw) <= maxShownBytes && utf8.Valid(raw))
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return '?'
		}
		return r
	}, string(raw))
}

func (p *fieldParser) input() (in Input) {
	in.Sender = p.text()
	in.Path = p.text()
	return in
}
