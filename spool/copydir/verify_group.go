package copydir

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
)

// maxGroupQueries limits the targets that are asked about one group at the same time.
const maxGroupQueries = 16

// unanswered is the result of a file at a target that has failed.
const unanswered spool.Match = ""

// comparedFile is a file of a verification.
type comparedFile struct {
	spool.Candidate
	version       remote.Version
	record        ledger.Record   // when the walk found the file; zero if there was none
	lastChange    uint64          // of record; see modeChanges.lastChange
	targets       []string        // that have no result yet
	hasAllTargets bool            // no target has a result from an earlier round
	awaiting      map[string]bool // the targets to which the file is on its way
	hasFailed     bool            // the finder has rejected the file, or a copy is a dead letter

	matches map[string]spool.Match // by target
	failure spool.Match            // of the original; it takes precedence over matches
}

func (f *comparedFile) matchAt(target string) spool.Match {
	return cmp.Or(f.failure, f.matches[target])
}

// isRecorded reports whether the file has the stamp of its record.
func (f *comparedFile) isRecorded() bool {
	return f.record.Exists() && f.record.Stamp.String() == f.version.ETag
}

func (f *comparedFile) hasRecordedContent() bool { return f.record.Digest == ledger.Sum(f.SHA256[:]) }

func (f *comparedFile) hasRecordedMode() bool {
	return f.record.IsExecutable() == (f.Mode == spool.ModeExecutable)
}

// mayBeDamaged reports whether a read has found other content under the recorded stamp, or concerns a damaged file.
func (f *comparedFile) mayBeDamaged() bool {
	isHashed := f.failure == "" && f.SHA256 != spool.Digest{}
	if !isHashed || !f.isRecorded() || !f.record.IsRead {
		return false
	}
	return f.record.IsDamaged() || !f.hasRecordedContent()
}

// lackingTargets returns the targets whose responses show that they lack the good version of a damaged file.
func (f *comparedFile) lackingTargets() (lacking []string) {
	for target, match := range f.matches {
		if match != spool.MatchDiffers && match != unanswered {
			lacking = append(lacking, target)
		}
	}
	return lacking
}

// fail records the error of reading the original, which may be nil.
func (f *comparedFile) fail(err error) {
	switch {
	case errors.Is(err, remote.ErrChanged), errors.Is(err, remote.ErrGone):
		f.failure = MatchChanging
	case errors.Is(err, spool.ErrName): // no inbox can have it
		f.failure = spool.MatchNone
	case err != nil:
		f.failure = MatchUnreadable
	}
}

// comparedGroup is the files of one query. Each is read once, however many targets it has.
type comparedGroup struct {
	id     spool.SpoolID
	files  []*comparedFile
	source Source
	ask    func(ctx context.Context, target string, q spool.Takeover) []spool.Match
	bytes  *atomic.Int64 // counts what is read
}

// compareGroup sets the results of some files. Only the last round asks a target about a file that is on its way there.
func (v *Verification) compareGroup(ctx context.Context, all []*comparedFile, isLast bool) error {
	var files []*comparedFile
	for _, f := range all {
		f.matches = map[string]spool.Match{}
		for _, target := range f.targets {
			if isDue := isLast || !f.awaiting[target]; isDue && !v.hasFailed(target) {
				f.matches[target] = spool.MatchSize
			}
		}
		if len(f.matches) > 0 {
			files = append(files, f)
		}
	}
	if len(files) == 0 {
		return nil
	}
	tree, err := v.copier.openTree()
	if err != nil {
		return err
	}
	defer func() { _ = tree.Close() }() // it was only read
	g := &comparedGroup{
		id:     spool.NewSpoolID(),
		files:  files,
		source: Source{Tree: tree, IsTree: true, evicts: true},
		ask:    v.askTarget,
		bytes:  &v.bytes,
	}
	g.compare(ctx)
	v.files.Add(int64(len(files)))
	return cmp.Or(ctx.Err(), v.findDamage(ctx, files))
}

// findDamage fails the files whose originals are damaged.
func (v *Verification) findDamage(ctx context.Context, files []*comparedFile) error {
	for _, f := range files {
		isDamaged := f.isRecorded() && f.record.IsDamaged()
		if f.mayBeDamaged() {
			var err error
			isDamaged, err = v.copier.checkOriginal(ctx, f)
			if err != nil {
				return err
			}
		}
		if isDamaged {
			f.failure = MatchDamaged
		}
	}
	return nil
}

func (g *comparedGroup) compare(ctx context.Context) {
	// 1. Hash the originals.
	if first := g.files[0]; first.Size >= groupBytes {
		g.hashAtBothEnds(ctx, first)
	} else {
		for _, f := range g.files {
			digest, err := g.hash(ctx, f.version)
			f.SHA256 = digest
			f.fail(err)
		}
	}

	// 2. The targets compare the digests.
	g.askTargets(ctx, false)

	// 3. A result counts only if the original is still the version that was hashed.
	for _, f := range g.files {
		if f.failure == "" && !spool.IsDirectory(f.Name) {
			f.fail(g.source.checkUnchanged(f.version, nil))
		}
	}
}

// hashAtBothEnds hashes a large file while its targets do. It stops early if no target has a file of that size.
func (g *comparedGroup) hashAtBothEnds(ctx context.Context, f *comparedFile) {
	hashCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	var digest spool.Digest
	var err error
	var hashing sync.WaitGroup
	hashing.Go(func() { digest, err = g.hash(hashCtx, f.version) })
	g.askTargets(ctx, true)
	isNeeded := slices.ContainsFunc(f.targets, func(target string) bool { return f.matches[target] == spool.MatchSize })
	if !isNeeded {
		cancel()
	}
	hashing.Wait()
	if isNeeded {
		f.SHA256 = digest
		f.fail(err)
	}
}

func (g *comparedGroup) hash(ctx context.Context, v remote.Version) (spool.Digest, error) {
	if err := spool.CheckTreePath(v.Name); err != nil {
		return spool.Digest{}, err
	}
	if spool.IsDirectory(v.Name) {
		return sha256.Sum256(nil), g.source.checkDirectory(v.Name)
	}
	digest := sha256.New()
	err := g.source.read(ctx, v, nil, countingWriter{digest, g.bytes})
	return spool.Digest(digest.Sum(nil)), err
}

// askTargets asks each target about the files that have no result from it yet.
func (g *comparedGroup) askTargets(ctx context.Context, hashesAhead bool) {
	open := map[string][]*comparedFile{}
	for _, f := range g.files {
		for target := range f.matches {
			if f.matchAt(target) == spool.MatchSize {
				open[target] = append(open[target], f)
			}
		}
	}
	var queries sync.WaitGroup
	var mu sync.Mutex // guards the matches of the files
	slots := make(chan struct{}, maxGroupQueries)
	for target, files := range open {
		slots <- struct{}{}
		queries.Go(func() {
			defer func() { <-slots }()
			q := spool.Takeover{Outbox: g.id, HashesAhead: hashesAhead}
			for _, f := range files {
				q.Files = append(q.Files, f.Candidate)
			}
			matches := g.ask(ctx, target, q)
			if matches == nil {
				matches = slices.Repeat([]spool.Match{unanswered}, len(files))
			}
			mu.Lock()
			defer mu.Unlock()
			for i, f := range files {
				f.matches[target] = matches[i]
			}
		})
	}
	queries.Wait()
}

type countingWriter struct {
	w     io.Writer
	bytes *atomic.Int64
}

func (c countingWriter) Write(p []byte) (int, error) {
	c.bytes.Add(int64(len(p)))
	return c.w.Write(p)
}
