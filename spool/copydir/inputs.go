package copydir

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
)

const (
	// maxExtensions bounds the cost of looking for the files that share a stem.
	maxExtensions = 256
	// maxDeletions is the number of the latest deletions that [Inputs] groups. Each takes about 300 bytes.
	maxDeletions = 1 << 16
)

// Inputs reports to an uploader what has become of the originals of its jobs. It reads no disk, and is safe for concurrent use.
//
// The records have only hashes of their names. To find the deleted files beside a job, Inputs therefore keeps the extensions
// of all recorded names, and the latest deletions of each group; see groupsOf.
type Inputs struct {
	loaded     chan struct{} // closed after the copier's first attempt to load the log
	markLoaded func()

	mu      sync.Mutex
	records *ledger.Records // nil until the log is loaded
	names   inputNames
}

// inputNames is what Inputs knows of the recorded names. Its values do not change once they are shared.
type inputNames struct {
	extensions []string
	deleted    map[string][]deletedFile // by group, the latest first; nil unless the files may be jobs
}

type deletedFile struct {
	name string
	at   uint32 // ledger.Record.AbsentAt
}

// NewInputs returns the value for [Config.Inputs].
func NewInputs() *Inputs {
	in := &Inputs{loaded: make(chan struct{})}
	in.markLoaded = sync.OnceFunc(func() { close(in.loaded) })
	return in
}

// UncopiedVersion returns the size of a file's present version if that is in the backlog, and no target has it. Every copy
// of the file in the outbox is then older.
func (in *Inputs) UncopiedVersion(name string) (size int64, exists bool) {
	records, _ := in.snapshot()
	if records == nil {
		return 0, false
	}
	r := records.LookUp(name)
	return r.Size, r.State() == ledger.Unqueued && r.IsDue() && r.IsUntouched()
}

// IsGone reports whether a file has no place in the [Account], because it was deleted or is excluded.
func (in *Inputs) IsGone(name string) bool {
	records, _ := in.snapshot()
	return records != nil && !records.LookUp(name).State().IsPresent()
}

// DeletedBeside returns the deleted files whose results may have the names of a job's results: the files with its stem, and
// then those in its groups, each the latest first. After a start, it waits until the log is loaded.
func (in *Inputs) DeletedBeside(ctx context.Context, name string) (deleted spool.PathSums) {
	select {
	case <-in.loaded:
	case <-ctx.Done():
	}
	records, names := in.snapshot()
	isPresent := func(other string) bool { return other == name || !isDeleted(records.LookUp(other)) }
	others := slices.DeleteFunc(names.withStemOf(name), isPresent)
	slices.SortStableFunc(others, func(a, b string) int { return cmp.Compare(records.LookUp(b).AbsentAt, records.LookUp(a).AbsentAt) })
	for _, group := range groupsOf(name) {
		for _, f := range names.deleted[group] {
			if !isPresent(f.name) {
				others = append(others, f.name)
			}
		}
	}
	for _, other := range others {
		deleted = deleted.With(other)
	}
	return deleted
}

// groupsOf returns the groups of a file, the narrowest first. The results of two files in one group may have one name:
//
//   - The same path without case and extension, because the inbox may ignore case.
//   - The same name without those, because the inbox may have no subdirectories.
//   - The same directory, because a command may choose a fixed name.
func groupsOf(name string) []string {
	stem := strings.ToLower(strings.TrimSuffix(name, path.Ext(name)))
	return []string{"/" + stem, path.Base(stem), path.Dir(name) + "/"}
}

func isDeleted(r ledger.Record) bool {
	return (r.State() == ledger.Absent || r.State() == ledger.Missed) && !r.IsDirectory()
}

func (in *Inputs) snapshot() (*ledger.Records, inputNames) {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.records, in.names
}

// isIndexed reports whether the files may be jobs, and the names of a ledger have been read.
func (in *Inputs) isIndexed(l *ledger.Ledger) bool {
	records, names := in.snapshot()
	return records == l.Records() && names.deleted != nil
}

// index reads the names in the log. It must follow each pass that has found a deletion.
func (in *Inputs) index(ctx context.Context, l *ledger.Ledger) error {
	names := inputNames{deleted: map[string][]deletedFile{}}
	var deletions []deletedFile
	err := l.EachCurrent(ctx, 0, func(e ledger.Entry, r ledger.Record) error {
		names.addExtension(e.Name)
		if e.Lane != ledger.LaneRepeat && r.AbsentAt != 0 && !r.IsDirectory() {
			deletions = append(deletions, deletedFile{name: e.Name, at: r.AbsentAt})
		}
		if len(deletions) == 2*maxDeletions {
			deletions = latestOf(deletions)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, f := range latestOf(deletions) {
		names.addDeleted(f)
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.records = l.Records()
	in.names = names
	return nil
}

// addVersion is called for each new version. It returns the other names with the file's stem that may have records.
func (in *Inputs) addVersion(name string) (others []string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.names.deleted == nil {
		return nil
	}
	in.names.addExtension(name)
	return in.names.withStemOf(name)
}

func (n *inputNames) addExtension(name string) {
	if ext := path.Ext(name); len(n.extensions) < maxExtensions && !slices.Contains(n.extensions, ext) {
		n.extensions = append(n.extensions, strings.Clone(ext))
	}
}

// latestOf returns up to maxDeletions of some deletions, the latest first.
func latestOf(deletions []deletedFile) []deletedFile {
	slices.SortStableFunc(deletions, func(a, b deletedFile) int { return cmp.Compare(b.at, a.at) })
	return deletions[:min(len(deletions), maxDeletions)]
}

// addDeleted adds a deletion that is no later than the others.
func (n *inputNames) addDeleted(f deletedFile) {
	for _, group := range groupsOf(f.name) {
		if len(n.deleted[group]) < spool.MaxPathSums {
			n.deleted[group] = append(n.deleted[group], f)
		}
	}
}

// withStemOf returns a name with each other extension.
func (n *inputNames) withStemOf(name string) (others []string) {
	own := path.Ext(name)
	for _, ext := range n.extensions {
		if ext != own {
			others = append(others, strings.TrimSuffix(name, own)+ext)
		}
	}
	return others
}

// indexInputs starts to follow the recorded names once the files may be jobs.
func (c *Copier) indexInputs(ctx context.Context) error {
	if c.cfg.Inputs.isIndexed(c.ledger) || !c.mayHaveJobs() {
		return nil
	}
	return c.cfg.Inputs.index(ctx, c.ledger)
}

// mayHaveJobs reports whether some inboxes share their files, as a pool does, or are known to be workers.
func (c *Copier) mayHaveJobs() bool {
	for f := range c.ledger.Feeds() {
		if f.Target != "" && f.Target == unassignedQueueOf(f.Target) {
			return true
		}
	}
	return c.cfg.HasJobs != nil && c.cfg.HasJobs()
}
