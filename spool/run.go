package spool

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"path"
	"strconv"
	"strings"
)

const (
	// MaxRunResults is the number of results that one run may have.
	MaxRunResults = 1_000_000
	runIDBytes    = 8
	// anonymousPool is the pool of an anonymous run, because a collector of version 0.12.0 requires a pool.
	anonymousPool = "each"
)

// Run is what a result states about the attempt that has made it.
//
// The text form has these fields, separated by semicolons. Texts are in unpadded base64url, and flags are 0 or 1. Version
// 0.12.0 states only the first line. A parser ignores further fields.
//
//	input;branch;version;copied;first sender;first path;pool;id;results;last;name sum;sender;path;
//	root;source;deleted;spread;first pool;resent;retained;anonymous
type Run struct {
	Origin
	// Pool is the cluster of the job's inbox. A collector accepts a Run only from a sender that may collect for that cluster.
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
	// IsRetained reports that the job's sender keeps the input until the run is published, and can repeat the job.
	// Otherwise the results may be the only copy.
	IsRetained bool
	// IsAnonymous reports that the job's file had no origin. Such a run belongs to no pool, and is its own input.
	IsAnonymous bool
	// MayBeSplit reports that the run has the text form of version 0.12.0, whose outbox may give the results to different inboxes.
	MayBeSplit bool
}

// NewRun begins a run of the job with the given tag and path. It also returns that path without a suffix that the job's
// inbox has added. The caller sets Results, IsLast, Name and IsRetained.
func NewRun(inputTag, inputPath string) (_ Run, original string) {
	var id [runIDBytes]byte
	_, _ = rand.Read(id[:]) // never fails, see crypto/rand
	r := Run{ID: hex.EncodeToString(id[:]), Pool: tagLine(inputTag, WorkerTag)}

	p := fieldParser{fields: strings.Split(tagLine(inputTag, OriginTag), ";")}
	r.Origin = p.origin()
	sum := NameSum(p.hex(nameSumBytes))
	if p.hasMore() {
		p.lineage(&r.Origin)
		r.Pool = cmp.Or(r.Pool, p.next())
	}
	if p.isInvalid || r.Pool == "" {
		return anonymousRun(r.ID, Input{Sender: SenderOf(inputTag), Path: ShortenPath(inputPath)}), inputPath
	}
	dir, base := path.Split(inputPath)
	original = dir + sum.Restore(base)
	if r.Branch != Trunk {
		r.Via = Input{Sender: SenderOf(inputTag), Path: ShortenPath(original)}
	}
	return r, original
}

func anonymousRun(id string, first Input) Run {
	input := InputID(digestOf("anonymous", id))
	return Run{
		Origin:      Origin{Root: input, Input: input, Branch: Trunk, Version: Version{Position: Position{Run: 1, Seq: 1}}, First: first},
		Pool:        anonymousPool,
		ID:          id,
		IsAnonymous: true,
	}
}

// ConfinedTo returns an anonymous run with only those statements that any sender may make. Its input then depends on the
// sender's outbox, so it cannot affect the results of another sender.
func (r Run) ConfinedTo(outbox SpoolID) Run {
	confined := anonymousRun(outbox.String()+r.ID, r.First)
	confined.Branch = r.Branch
	confined.ID = r.ID
	confined.Results = r.Results
	confined.IsLast = r.IsLast
	confined.Name = r.Name
	return confined
}

// RunOf returns the run in the tag of an output, or nil if it has no valid one.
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
	const maxFields = 32
	p := fieldParser{fields: strings.SplitN(text, ";", maxFields)}
	r := &Run{Origin: p.origin()}
	r.Pool = p.next()
	r.ID = p.hex(runIDBytes)
	r.Results, _ = strconv.Atoi(p.next())
	r.IsLast = p.flag()
	r.Name = NameSum(p.hex(nameSumBytes))
	r.Via = p.input()
	r.MayBeSplit = !p.hasMore()
	if p.hasMore() {
		p.lineage(&r.Origin)
		r.IsRetained = p.flag()
		r.IsAnonymous = p.flag()
	}
	p.require(r.Results >= 1 && r.Results <= MaxRunResults)
	p.require(r.Results > 1 || r.IsLast)
	if p.isInvalid {
		return nil, fmt.Errorf("%w: %.60q is not a run", ErrID, text)
	}
	return r, nil
}

// String returns the text form.
func (r Run) String() string {
	fields := append(r.fields(), r.Pool, r.ID, strconv.Itoa(r.Results), formatFlag(r.IsLast), string(r.Name),
		encodeText(r.Via.Sender), encodeText(r.Via.Path))
	if !r.MayBeSplit {
		fields = append(fields, r.lineageFields()...)
		fields = append(fields, formatFlag(r.IsRetained), formatFlag(r.IsAnonymous))
	}
	return strings.Join(fields, ";")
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

// Owner returns the id under which an inbox records the run's input. It depends on all pools on the way, so a run
// neither removes nor supersedes the results of another pool.
func (r Run) Owner() InputID { return OwnerOf(r.Input, r.Pool) }

// OwnerOf returns [Run.Owner] for the given fields.
func OwnerOf(input InputID, pool string) InputID {
	return InputID(digestOf("pool", string(input), pool))
}

// EntryPool returns the first pool on the input's way.
func (r Run) EntryPool() PoolSum { return cmp.Or(r.FirstPool, sumOfPool(r.Pool)) }

// Onward returns the origin of the job that a result with the given path becomes in the next pool. id is that job's id.
func (r Run) Onward(name string, id ID) Origin {
	o := r.Alone(name).Origin
	o.Input = r.Owner()
	o.FirstPool = r.EntryPool()
	switch {
	case id.IsFixed():
		o.Spread = SpreadAll
	case r.Spread != SpreadOne: // two jobs with this origin may have different files
		o.Spread = SpreadUnknown
	}
	return o
}

// Alone returns the run of a result with the given path that does not wait for the other results.
func (r Run) Alone(name string) Run {
	r.Branch = r.Branch.Sub(r.Name.Restore(name))
	r.Results = 1
	r.IsLast = true
	return r
}

// JobPath returns the path of the job's own file.
func (r Run) JobPath() string { return cmp.Or(r.Via.Path, r.First.Path) }

// PoolsLine returns the line of a published result's tag that [IsResultOf] reads.
func (r Run) PoolsLine() string {
	if r.IsAnonymous {
		return ""
	}
	return PoolsTag + string(sumOfPool(r.Pool)) + " " + string(r.FirstPool)
}

// IsResultOf reports whether a tag belongs to a result of a pool, or of a chain that begins with that pool.
func IsResultOf(tag, pool string) bool {
	if run := RunOf(tag); run != nil {
		tag = run.PoolsLine()
	}
	line := tagLine(tag, PoolsTag)
	return line != "" && strings.Contains(line, string(sumOfPool(pool)))
}
