package restored

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	// connectTime is how long a site may need for its first poll, after its backoff has ended.
	connectTime = 10 * time.Second
	// registerTime is how long a site that has reported may need to register its inboxes.
	registerTime = time.Minute
	// checkInterval is how often the member is observed while anything is awaited.
	checkInterval = time.Second
)

// Observation is the state of a member that has a leader and serves sites.
type Observation struct {
	Table     fsm.Table
	Unadopted []string // the names of the sites that wait for an adoption
	// Elsewhere returns the names of the sites that wait for an adoption, and have contacted another member since a time.
	Elsewhere   func(since time.Time) []string
	HasToken    func(id string) bool                  // reports whether the network has a record of a token
	ActiveSince func(fsm.CollectorID, time.Time) bool // reports whether the table had an inbox before a time
}

// Config configures a Hold. All fields are required.
type Config struct {
	DataDir string
	// Generation returns the generation of the member's network. It changes before the table does, and must not block.
	Generation func() uint64
	// SavedIndex is the index of the table with which the node starts.
	SavedIndex uint64
	// OnChange is called without a lock when [Hold.Loop] changes the result of [Hold.Holds]. It must not block.
	OnChange func()
	Logger   *slog.Logger
}

// Hold follows the return of the sites to a new generation. In a network's first generation, it holds and reports
// nothing. Safe for concurrent use.
type Hold struct {
	cfg  Config
	wake chan struct{} // capacity 1

	saving  longlock.Mutex // guards the fields below; acquired before mu
	file    *datadir.File
	written []byte
	saveErr error

	mu         sync.Mutex // guards the fields below; never held during I/O
	generation uint64     // the last result of cfg.Generation
	record     record     // has no Version if the node has never had a hold
	unadopted  []string   // sorted
	reportBy   time.Time  // zero until the first observation
	registerBy time.Time
	endIndex   uint64 // of the table that has ended the hold in this process
}

// Open reads the record in a data directory. It starts a hold if the member has not had a table of its generation yet.
func Open(cfg Config) (*Hold, error) {
	path := filepath.Join(cfg.DataDir, datadir.RestoreFile)
	r, err := readRecord(path)
	if errors.Is(err, fs.ErrNotExist) {
		r = record{HasEnded: true}
	} else if err != nil {
		return nil, fmt.Errorf("%w; remove the file to start without waiting for the sites that the backup lacks", err)
	}
	r.Started = cmp.Or(r.Started, time.Now().UTC().Truncate(time.Second))
	h := &Hold{cfg: cfg, wake: make(chan struct{}, 1), file: datadir.NewFile(path), generation: cfg.Generation(), record: r}
	if r.Generation != h.generation && cfg.SavedIndex < h.generation {
		h.startLocked()
		h.save() // before the node saves a table of this generation
	}
	return h, nil
}

// Holds reports whether the files of mode all must stay in the outbox at path, and which sites wait for an adoption.
// index identifies the caller's table, which may be older than the table that has ended the hold.
func (h *Hold) Holds(path string, index uint64) (unadopted []string, isHeld bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.unadopted, h.holdsLocked(path) || index < h.endIndex
}

// Resume ends the hold of the outbox at path, and reports whether it had one.
func (h *Hold) Resume(path string) bool {
	h.mu.Lock()
	wasHeld := h.holdsLocked(path)
	if wasHeld {
		h.record.Resumed = append(h.record.Resumed, path)
		h.record.Released = cmp.Or(h.record.Released, time.Now().UTC())
	}
	h.mu.Unlock()
	if wasHeld {
		h.save()
	}
	return wasHeld
}

// Loop ends the hold and finds the late inboxes, until ctx ends. observe reports false while the member cannot serve sites.
func (h *Hold) Loop(ctx context.Context, observe func() (Observation, bool)) {
	defer h.save()
	for ctx.Err() == nil {
		if o, isServing := observe(); isServing {
			h.update(o)
		}
		var tick <-chan time.Time
		wake := h.wake
		if isSaved := h.save(); !isSaved || !h.isIdle() {
			tick = time.After(checkInterval)
			wake = nil // a returning fleet must not cause a write for each site
		}
		select {
		case <-ctx.Done():
		case <-tick:
		case <-wake:
		}
	}
}

func (h *Hold) holdsLocked(path string) bool {
	return !h.record.HasEnded && !slices.Contains(h.record.Resumed, path)
}

func (h *Hold) isIdle() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.record.HasEnded && len(h.record.Awaited)+len(h.record.Gaps) == 0
}

func (h *Hold) update(o Observation) {
	elsewhere := o.Elsewhere(h.earliestContact())
	h.mu.Lock()
	hadEnded := h.record.HasEnded
	h.followLocked(o.Table)
	h.record.updateInboxes(o, time.Now().UTC())
	previous := h.unadopted
	h.updateHoldLocked(o, elsewhere, time.Now())
	hasChanged := hadEnded != h.record.HasEnded || !slices.Equal(previous, h.unadopted)
	h.mu.Unlock()
	if hasChanged {
		h.save() // after a crash, the record must show that files may have left
		h.cfg.OnChange()
	}
}

// earliestContact returns the time after which a site's contact with another member prolongs the hold.
func (h *Hold) earliestContact() time.Time {
	began := startOf(h.cfg.Generation())
	if time.Since(began) > awaitTime {
		return time.Now().Add(-awaitTime)
	}
	return began
}

func (h *Hold) updateHoldLocked(o Observation, elsewhere []string, now time.Time) {
	if h.record.HasEnded {
		return
	}
	if h.reportBy.IsZero() {
		wait := reportTime(now.Sub(h.record.Saved))
		h.reportBy = now.Add(wait)
		h.registerBy = h.reportBy.Add(registerTime)
		h.cfg.Logger.Info("holding files of mode all while the sites report after the restore", "duration", wait.Round(time.Second))
	}
	if len(elsewhere) > 0 { // only the other member knows which inboxes these sites will register
		h.reportBy = now.Add(registerTime)
	}
	h.unadopted = h.record.unadoptedSites(o, elsewhere)
	if len(h.unadopted) > 0 && now.After(h.reportBy) {
		h.registerBy = now.Add(registerTime)
	}
	awaitsInbox := h.record.awaitsNamedInbox() && now.Before(h.registerBy)
	if now.Before(h.reportBy) || len(h.unadopted) > 0 || awaitsInbox {
		return
	}
	h.endLocked(o.Table.Index, now)
	h.cfg.Logger.Info("files of mode all are no longer held after the restore")
}

// endLocked ends the hold for the table with the given index, and for all later tables.
func (h *Hold) endLocked(index uint64, now time.Time) {
	h.record.HasEnded = true
	h.endIndex = index
	h.record.Released = cmp.Or(h.record.Released, now.UTC())
}

// save writes the record if it has changed, and reports whether it is durable. Loop retries after a failure.
func (h *Hold) save() bool {
	h.saving.Lock()
	defer h.saving.Unlock()
	err := h.writeIfChanged()
	if err != nil && h.saveErr == nil {
		h.cfg.Logger.Warn("cannot record which sites have returned after the restore, will retry", "err", err, "remedy", "check the disk of data_dir")
	}
	h.saveErr = err
	if err != nil {
		h.written = nil // the content of the file is unknown
	}
	return err == nil
}

// writeIfChanged writes the record unless the file has it already. The caller must hold saving.
func (h *Hold) writeIfChanged() error {
	h.mu.Lock()
	hasRecord := h.record.Version != 0
	raw, err := json.Marshal(h.record)
	h.mu.Unlock()
	if err != nil {
		return err
	}
	if !hasRecord || bytes.Equal(raw, h.written) {
		return nil
	}
	if err := h.file.Write(raw); err != nil {
		return err
	}
	h.written = raw
	return nil
}

// reportTime returns how long a running site may need to notice the member. The outage is no longer than the age of the
// backup, which is maximal if there is none. A negative age means that a clock is wrong.
func reportTime(backupAge time.Duration) time.Duration {
	if backupAge < 0 {
		return connectTime + retry.Offline.Limit()
	}
	return connectTime + retry.Offline.LimitAfter(backupAge)
}

// Follow starts a hold if the member has entered a generation, and ends it at once in a network without sites. Call it
// before files are routed by a table. It does not block.
func (h *Hold) Follow(table fsm.Table) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.followLocked(table)
}

// BeforeForeignTable starts a hold if a table of another network has sites. Call it before that table is installed,
// because an adoption restores its snapshot before it starts a generation. It waits for the disk.
func (h *Hold) BeforeForeignTable(table fsm.Table) {
	if !hasSites(table) {
		return
	}
	h.mu.Lock()
	h.generation = h.cfg.Generation()
	h.startLocked()
	h.record.LacksSites = false
	h.mu.Unlock()
	h.save()
}

func (h *Hold) followLocked(table fsm.Table) {
	h.enterGenerationLocked()
	if h.record.HasEnded || !h.record.LacksSites {
		return
	}
	h.record.LacksSites = !hasSites(table)
	if h.record.LacksSites && table.Index >= h.record.Generation {
		h.endLocked(table.Index, time.Now())
	}
}

// enterGenerationLocked starts a hold if the member's generation has changed while it runs. A member that joins an old
// generation holds nothing, because the sites have had their time.
func (h *Hold) enterGenerationLocked() {
	generation := h.cfg.Generation()
	if generation == h.generation {
		return
	}
	h.generation = generation
	if time.Since(startOf(generation)) < awaitTime {
		h.startLocked()
	}
}

// startLocked replaces the record. The open gaps of an earlier hold stay, with the start of their period.
func (h *Hold) startLocked() {
	next := record{
		Version:    recordVersion,
		Generation: h.generation,
		Started:    time.Now().UTC().Truncate(time.Second),
		LacksSites: true,
		Awaited:    map[string]awaitedInbox{},
		Gaps:       map[fsm.CollectorID]gap{},
	}
	if len(h.record.Gaps) > 0 {
		next.Started = h.record.Started
		next.Gaps = h.record.Gaps
	}
	h.record = next
	h.unadopted = nil
	h.reportBy = time.Time{}
	h.endIndex = 0
	await.Signal(h.wake)
}

// startOf returns when a generation was created. Its number is that time in microseconds.
func startOf(generation uint64) time.Time { return time.UnixMicro(int64(generation)) }

// hasSites reports whether a table has a valid invitation, or an inbox that belongs to no member.
func hasSites(table fsm.Table) bool {
	for _, cluster := range table.Clusters {
		if slices.ContainsFunc(cluster.Collectors, func(c fsm.Collector) bool { return c.External }) {
			return true
		}
	}
	return slices.ContainsFunc(table.Grants, func(g fsm.Grant) bool { return !table.IsRevoked(g.Token) })
}

const recordVersion = 1

// record is the content of restore.json.
type record struct {
	Version    int       `json:"version"`
	Generation uint64    `json:"generation"`         // the first index after the restore
	Saved      time.Time `json:"saved,omitzero"`     // the time of the backup, if there is one
	Started    time.Time `json:"started,omitzero"`   // the member's first start after the restore
	Released   time.Time `json:"released,omitzero"`  // when the hold ended for the first outbox
	HasEnded   bool      `json:"ended,omitempty"`    // the hold has ended for all outboxes
	LacksSites bool      `json:"no_sites,omitempty"` // no table has shown a site so far
	Resumed    []string  `json:"resumed,omitempty"`  // the paths of the outboxes that an operator has resumed

	Awaited map[string]awaitedInbox `json:"awaited,omitempty"` // by node id and cluster
	Gaps    map[fsm.CollectorID]gap `json:"gaps,omitempty"`
}

// NewRecord returns the content of restore.json for a member that starts a generation from a backup of the given time.
// Such a member holds its files even if its table has no sites, because the backup may predate the first site.
func NewRecord(generation uint64, saved time.Time) ([]byte, error) {
	return json.Marshal(record{Version: recordVersion, Generation: generation, Saved: saved})
}

func readRecord(path string) (record, error) {
	var r record
	raw, err := os.ReadFile(path)
	if err != nil {
		return r, err
	}
	if err := json.Unmarshal(raw, &r); err != nil {
		return r, fmt.Errorf("%s: %w", path, err)
	}
	if r.Version != recordVersion {
		return r, fmt.Errorf("%s: version %d is unknown", path, r.Version)
	}
	if r.Awaited == nil {
		r.Awaited = map[string]awaitedInbox{}
	}
	if r.Gaps == nil {
		r.Gaps = map[fsm.CollectorID]gap{}
	}
	return r, nil
}
