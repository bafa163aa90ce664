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

// maxExtensions bounds the cost of looking for the files that share a stem.
const maxExtensions = 256

// Inputs reports to an uploader what has become of the originals of its jobs. It reads no disk, and is safe for concurrent use.
//
// The records have only hashes of their names. To find the deleted files beside a job, Inputs therefore keeps the extensions
// of all recorded names, and the latest deletions of each directory.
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
	deleted    map[string][]deletedFile // by directory, the latest first; nil unless the files may be jobs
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
// then others in its directory, each the latest first. After a start, it waits until the log is loaded.
func (in *Inputs) DeletedBeside(ctx context.Context, name string) (deleted spool.PathSums) {
	select {
	case <-in.loaded:
	case <-ctx.Done():
	}
	records, names := in.snapshot()
	isPresent := func(other string) bool { return other == name || !isDeleted(records.LookUp(other)) }
	others := slices.DeleteFunc(names.withStemOf(name), isPresent)
	slices.SortStableFunc(others, func(a, b string) int { return cmp.Compare(records.LookUp(b).AbsentAt, records.LookUp(a).AbsentAt) })
	for _, f := range names.deleted[path.Dir(name)] {
		if !isPresent(f.name) {
			others = append(others, f.name)
		}
	}
	for _, other := range others {
		deleted = deleted.With(other)
	}
	return deleted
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
	err := l.EachCurrent(ctx, 0, func(e ledger.Entry, r ledger.Record) error {
		names.addExtension(e.Name)
		if e.Lane != ledger.LaneRepeat && r.AbsentAt != 0 && !r.IsDirectory() {
			names.addDeleted(deletedFile{name: e.Name, at: r.AbsentAt})
		}
		return nil
	})
	if err != nil {
		return err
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

func (n *inputNames) addDeleted(f deletedFile) {
	dir := path.Dir(f.name)
	latest := n.deleted[dir]
	i := slices.IndexFunc(latest, func(other deletedFile) bool { return other.at <= f.at })
	if i < 0 {
		i = len(latest)
	}
	latest = slices.Insert(latest, i, f)
	n.deleted[dir] = latest[:min(len(latest), spool.MaxPathSums)]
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
