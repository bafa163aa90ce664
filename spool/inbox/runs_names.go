package inbox

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// maxRememberedDigests is the number of small files whose digests one run keeps in memory.
const maxRememberedDigests = 1 << 14

var (
	// errVariant marks the name of a differing result of the same job.
	errVariant = errors.New("another inbox of the job has made a different result")
	// errOvertaken marks the name of a later message, in an inbox that replaces files.
	errOvertaken = errors.New("the result of a later input has that name")
)

// nameClaims decides which names one run may take. It changes only its plan. One goroutine uses it at a time.
type nameClaims struct {
	runs *runStore
	runPlan
	isPublishing bool   // the run has passed R3
	succeededAt  uint64 // the seq of a successor that has a name of the run, or 0
	digests      map[string]comparison
}

// claim says what a result displaces.
type claim struct {
	replaces bool   // the file at its path
	obstacle string // an entry with only obsolete results, which must be removed first; usually ""
	yields   bool   // the file at its path stays; the run's other results are still needed
}

// isMessage reports whether a name in use makes the run choose another name.
func (c *nameClaims) isMessage() bool {
	cfg := &c.runs.in.cfg
	mustKeepNames := cfg.Results && !c.Run.IsAnonymous
	return !c.Run.IsCopied && !mustKeepNames && cfg.OnConflict != ConflictReject
}

// claim examines the path of a result with the given digest. It returns spool.ErrResultName if the name is not the run's to
// take, and errSuperseded if a newer result has it.
func (c *nameClaims) claim(name string, content spool.Digest) (claim, error) {
	in := c.runs.in
	if twin, err := c.findTwin(name); err != nil || twin != "" {
		return c.claimObstacle(name, twin, err, fmt.Sprintf("it differs only in case from %q, and the inbox's file system ignores case", twin))
	}
	if err := in.layout.checkWindowsPath(name); err != nil {
		return claim{}, err
	}
	st, err := in.dirs.root.Stat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return claim{}, nil
	case errors.Is(err, spool.ErrUnsafe):
		file, err := c.findFileAbove(name)
		return c.claimObstacle(name, file, err, fmt.Sprintf("the inbox has a file or link in the place of the directory %q", file))
	case err != nil:
		return claim{}, c.diskError(name, err)
	case !st.Mode.IsRegular():
		return c.claimObstacle(name, name, nil, "the inbox has a directory or link of that name")
	}
	err = c.checkFile(name, st, &content)
	if errors.Is(err, errOvertaken) {
		return claim{yields: true}, nil
	}
	return claim{replaces: true}, err
}

func (c *nameClaims) diskError(name string, err error) error {
	return c.runs.in.obstacles.explain(name, c.runs.in.dirs.nameError(err))
}

// findTwin returns the entry on the way to a path whose name differs only in case, or "". For a message, such an entry is a
// conflict like any other.
func (c *nameClaims) findTwin(name string) (string, error) {
	in := c.runs.in
	if c.isMessage() && !in.cfg.isMirror() {
		return "", nil
	}
	listed, err := in.dirs.root.ListedPath(name)
	if err != nil || listed == name {
		return "", err
	}
	wanted := strings.Split(name, "/")
	found := strings.Split(listed, "/")
	for i := range found {
		if found[i] != wanted[i] {
			return path.Join(found[:i+1]...), nil
		}
	}
	return "", nil
}

// findFileAbove returns the first parent of a path that is no directory.
func (c *nameClaims) findFileAbove(name string) (string, error) {
	for {
		name = path.Dir(name)
		_, err := c.runs.in.dirs.root.Stat(name)
		if !errors.Is(err, spool.ErrUnsafe) || !strings.Contains(name, "/") {
			return name, err
		}
	}
}

// claimObstacle lets a result displace an entry that consists of obsolete results. findErr is from the search for the entry.
func (c *nameClaims) claimObstacle(name, entry string, findErr error, cause string) (claim, error) {
	if findErr != nil {
		return claim{}, c.diskError(name, findErr)
	}
	files := 0
	err := c.walk(entry, func(file string, st disk.Stat) error {
		if st.Mode.IsDir() {
			return nil
		}
		files++
		if !st.Mode.IsRegular() {
			return spool.ErrResultName
		}
		return c.checkFile(file, st, nil)
	})
	isForeignDir := err == nil && files == 0 && !c.isPublishing // R4 may have been interrupted while it removed the entry
	if errors.Is(err, spool.ErrResultName) || isForeignDir {
		return claim{}, takenError(c.Run, name, cause, remedyMove)
	}
	return claim{obstacle: entry}, err
}

// walk visits an entry and all entries below it, each directory after its content.
func (c *nameClaims) walk(name string, visit func(name string, st disk.Stat) error) error {
	root := c.runs.in.dirs.root
	st, err := root.Stat(name)
	if err != nil {
		return c.diskError(name, err)
	}
	if !st.Mode.IsDir() {
		return visit(name, st)
	}
	dir, err := root.OpenDir(name)
	if err != nil {
		return c.diskError(name, err)
	}
	var visitErr error
	err = disk.Each(dir, func(e disk.Entry) error {
		visitErr = c.walk(name+"/"+e.Name, visit)
		return visitErr
	})
	_ = dir.Close() // it was only read
	switch {
	case visitErr != nil:
		return visitErr
	case err != nil:
		return c.diskError(name, err)
	}
	return visit(name, st)
}

// checkFile returns nil if the run may destroy a file. content is the digest of the result with the file's name, or nil if
// the file is an obstacle.
func (c *nameClaims) checkFile(name string, st disk.Stat, content *spool.Digest) error {
	cfg := &c.runs.in.cfg
	existing, isResult, err := c.runs.resultAt(name, st)
	if err != nil {
		return err
	}
	mayOverwrite := cfg.OnConflict == ConflictReplace && content != nil
	if !isResult {
		if mayOverwrite {
			return nil
		}
		if isSame, err := c.isRedundantOutput(name, st, content); isSame || err != nil {
			return err
		}
		return takenError(c.Run, name, fmt.Sprintf("the inbox has a file %q that is no recorded result", name), remedyReplace)
	}
	other, err := c.runs.inputOfResult(existing)
	if err != nil {
		return err
	}
	switch existing.relationTo(c.runPlan, other) {
	case resultNewer:
		if other.isOtherFormatOf(c.Run) {
			c.succeededAt = existing.Version.LatestSeq()
		}
		return errSuperseded
	case resultVariant:
		return fmt.Errorf("%w: %w", takenError(c.Run, name, "it is in use", remedyMove), errVariant)
	case resultObsolete:
		if existing.Run == c.Run.ID && content == nil {
			return spool.ErrResultName
		}
		if other.isOtherFormatOf(c.Run) && !slices.Contains(c.Predecessors, existing.Input) {
			c.Predecessors = append(c.Predecessors, existing.Input)
		}
		return c.checkUnchanged(name, st, existing, content)
	}
	if mayOverwrite && c.isMessage() {
		if other.First.Sender == c.Run.First.Sender && existing.Version.LatestSeq() > c.Run.Version.LatestSeq() {
			return errOvertaken
		}
		return nil
	}
	return takenError(c.Run, name, "that is the name of a result of "+other.describeBeside(c.Run), remedyOtherInput)
}

// checkUnchanged is checkFile for an obsolete result.
func (c *nameClaims) checkUnchanged(name string, st disk.Stat, existing resultRecord, content *spool.Digest) error {
	if c.runs.in.cfg.OnConflict == ConflictReplace {
		return nil
	}
	if isSame, err := c.isUnchanged(name, st, existing); isSame || err != nil {
		return err
	}
	if isSame, err := c.isRedundant(name, st, content); isSame || err != nil {
		return err
	}
	return takenError(c.Run, name, "the earlier result of that name was changed", remedyReplace)
}

// isRedundant reports whether a file has the content of the version that would replace it. Two messages may be identical.
func (c *nameClaims) isRedundant(name string, st disk.Stat, content *spool.Digest) (bool, error) {
	if content == nil || !c.Run.IsCopied {
		return false, nil
	}
	digest, err := c.digestOf(name, st)
	return err == nil && digest == *content, err
}

// isRedundantOutput is isRedundant for a file without a record, which must also have the tag of an output. Any other file
// may be an original that the command has copied, and the next version would destroy it.
func (c *nameClaims) isRedundantOutput(name string, st disk.Stat, content *spool.Digest) (bool, error) {
	in := c.runs.in
	tag, err := in.tags.tagAt(in.dirs.root, name, name)
	isOutput := strings.Contains(tag, spool.OnwardTag) || strings.Contains(tag, spool.PoolsTag)
	if err != nil || !isOutput {
		return false, ledgerFault(err)
	}
	return c.isRedundant(name, st, content)
}

// isUnchanged reports whether a file still has the content of a result. Programs that edit tags may keep the size and the
// time, and a copy of the inbox may have other times.
func (c *nameClaims) isUnchanged(name string, st disk.Stat, result resultRecord) (bool, error) {
	if !st.Mode.IsRegular() || st.Size != result.Size {
		return false, nil
	}
	digest, err := c.digestOf(name, st)
	return err == nil && digest == result.Digest, err
}

// digestOf reads a file, unless that is unchanged since the last call. The digest of a file that changes meanwhile is zero.
func (c *nameClaims) digestOf(name string, st disk.Stat) (spool.Digest, error) {
	if known, ok := c.digests[name]; ok && known.of.Same(st) {
		return known.digest, nil
	}
	f, err := c.runs.in.dirs.root.Open(name)
	if err != nil {
		return spool.Digest{}, c.diskError(name, err)
	}
	defer func() { _ = f.Close() }() // nothing was written
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return spool.Digest{}, c.diskError(name, err)
	}
	now, err := f.Stat()
	if err != nil {
		return spool.Digest{}, c.diskError(name, err)
	}
	if !now.Same(f.Opened()) {
		return spool.Digest{}, nil
	}
	digest := spool.Digest(h.Sum(nil))
	if c.digests == nil {
		c.digests = map[string]comparison{}
	}
	if len(c.digests) < maxRememberedDigests || st.Size >= largeFile {
		c.digests[name] = comparison{of: &st, digest: digest}
	}
	return digest, nil
}

// readAhead reads the files that a run would replace or remove, so that the publisher need not read them while other items
// wait. The publisher reports any error.
func (c *nameClaims) readAhead(last row) {
	rs := c.runs
	if !rs.in.cfg.replacesResults() {
		return
	}
	if v, err := rs.verdictOf(c.runPlan); err != nil || v != runWanted {
		return
	}
	_ = c.eachResult(last, func(r row) error {
		_, _ = c.claim(r.publishedAs, r.digest)
		return nil
	})
	input, isKnown, _ := rs.inputOf(c.Run.Owner())
	hasOlder := isKnown && (input.HasStale || input.Version.Compare(c.Run.Version) < 0)
	if !hasOlder && len(c.Predecessors) == 0 {
		return
	}
	_ = rs.eachReplaced(c.runPlan, string(c.Run.Owner()), func(_, name string, result resultRecord) error {
		if st, err := rs.in.dirs.root.Stat(name); err == nil {
			_, _ = c.isUnchanged(name, st, result)
		}
		return nil
	})
}

// eachResult visits the held results of the run, and then its last result.
func (c *nameClaims) eachResult(last row, visit func(row) error) error {
	if c.Run.Results == 1 {
		return visit(last)
	}
	err := eachRecord(c.runs.ledger(), bucketHeld, string(c.key()), func(_ string, held heldRecord) error {
		r, err := held.row()
		if err != nil {
			return err
		}
		return visit(r)
	})
	if err != nil {
		return err
	}
	return visit(last)
}

const (
	remedyMove       = "move that entry out of the inbox, then retry the job"
	remedyReplace    = "move that file out of the inbox, or give the inbox the option replace to overwrite such files, then retry the job"
	remedyOtherInput = "to keep both, make the command choose different names and retry the job; " +
		"if this input is unwanted, name it in the option exclude and remove the failed job; " +
		"if the other is, delete it and retry; if it is deleted already, or you exclude it, delete its results and retry"
)

func takenError(run spool.Run, name, cause, remedy string) error {
	return fmt.Errorf("%w: the result %q of %q is not published, because %s; %s",
		spool.ErrResultName, name, run.JobPath(), cause, remedy)
}
