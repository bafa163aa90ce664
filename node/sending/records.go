package sending

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// stateFiles stores the directories. Earlier releases read the same files; see "Directories" in node/DESIGN.md.
type stateFiles struct {
	outboxes *datadir.Index[outboxRecord]
	formers  *datadir.Index[formerRecord]
	strays   *datadir.Index[strayRecord]
}

// outboxRecord identifies a directory. The configuration can change while the node is stopped, so the record is saved as
// soon as the directory is open.
type outboxRecord struct {
	outboxSettings
	ID      string `json:"id"`                // the spool id; a directory without it is no longer an outbox
	Mount   string `json:"mount,omitempty"`   // the mount point, which distinguishes an unmounted directory from a removed one
	Managed bool   `json:"managed,omitempty"` // the site has derived the outbox from a right
	// Origin distinguishes a directory that a mount covers from a removed directory.
	Origin datadir.Origin `json:"origin,omitzero"`
	// HadFiles is from the last count. It decides whether a directory that cannot be read is a problem.
	HadFiles bool `json:"had_files,omitempty"`
	// LastRun is [outbox.Leftovers.LastRun] at the first count after the outbox was closed, in hexadecimal.
	LastRun string `json:"last_run,omitempty"`
}

// outboxSettings has the settings with which the files of an outbox are counted after it has left the configuration.
type outboxSettings struct {
	Name           string `json:"name"`
	Copy           string `json:"copy,omitempty"`    // the directory that was copied into it
	Cluster        string `json:"cluster,omitempty"` // empty unless the rules name exactly one cluster
	Subdirectories bool   `json:"subdirectories,omitempty"`
	Ignore         string `json:"ignore,omitempty"`
	Filter         string `json:"filter,omitempty"`
	FinalNames     string `json:"final_names,omitempty"`
	// Match and Exclude have one pattern on each line, because a record must be comparable.
	Match        string `json:"match,omitempty"`
	Exclude      string `json:"exclude,omitempty"`
	HasDoneFiles bool   `json:"done_files,omitempty"`
}

func settingsOf(c config.Uploader) outboxSettings {
	s := outboxSettings{Name: c.Name, Copy: c.Copy, Subdirectories: c.Subdirectories}
	if clusters := c.Nexthop.Clusters(); len(clusters) == 1 {
		s.Cluster = string(clusters[0])
	}
	s.Match = strings.Join(c.Match, "\n")
	s.Exclude = strings.Join(c.Exclude, "\n")
	s.HasDoneFiles = c.Ready == string(intake.DoneFile)
	if c.Ignore != nil {
		s.Ignore = c.Ignore.String()
	}
	if c.FinalNames != nil {
		s.FinalNames = c.FinalNames.String()
	}
	if c.Filter != nil {
		s.Filter = c.Filter.String()
	}
	return s
}

func (s outboxSettings) selection() outbox.Selection {
	compile := func(source string) *regexp.Regexp {
		if source == "" {
			return nil
		}
		pattern, _ := regexp.Compile(source) // after a damage to the record, more files are counted
		return pattern
	}
	excluded := config.Uploader{
		Match: strings.Split(s.Match, "\n"), Exclude: strings.Split(s.Exclude, "\n"), Ignore: compile(s.Ignore), FinalNames: compile(s.FinalNames),
	}.Exclusions()
	excluded.HasDoneFiles = s.HasDoneFiles
	return outbox.Selection{Subdirectories: s.Subdirectories, Exclusions: excluded, Filter: compile(s.Filter)}
}

// formerRecord records a former outbox: a directory that was replaced while it still held files.
type formerRecord struct {
	Spool string `json:"spool"` // the configured path of the outbox
	ID    string `json:"id"`    // the spool id, which distinguishes it from another directory at its path
	// Path is where the directory was last seen, if that differs from the map key of its entry.
	Path string `json:"path,omitempty"`
	// Empty reports that no files were left to send, so the directory may disappear.
	Empty bool `json:"empty,omitempty"`
}

// strayRecord describes the stray files of one outbox.
type strayRecord struct {
	Files   int    `json:"files"`
	Example string `json:"example"` // the name of one file; empty if the directory is unreadable, which counts as one file
	Place   string `json:"place"`   // see bareDir.place
	Hidden  bool   `json:"hidden,omitempty"`
	Oldest  int64  `json:"oldest,omitempty"` // the earliest modification time, in Unix nanoseconds
	// Abandoned is the fingerprint of the files whose report an operator has ended. Each start finds them again.
	Abandoned string `json:"abandoned,omitempty"`
}

func (r strayRecord) fingerprint() string { return fmt.Sprintf("%d:%d", r.Files, r.Oldest) }

// loadDirectories reads the state files. No directory is pending before followConfiguration.
func loadDirectories(cfg Config) (_ *directories, err error) {
	ds := &directories{mounts: cfg.Mounts, isInbox: cfg.IsInbox, log: cfg.Logger, cfg: slices.Clone(cfg.Outboxes)}
	ds.files.formers, err = datadir.OpenIndex[formerRecord](filepath.Join(cfg.DataDir, datadir.FormersFile), "outboxes")
	if err != nil {
		return nil, fmt.Errorf("%w; the file lists former outboxes with unsent files: move those files to an outbox, then remove it", err)
	}
	ds.files.outboxes, err = datadir.OpenIndex[outboxRecord](filepath.Join(cfg.DataDir, datadir.OutboxesFile), "outboxes")
	if err != nil {
		return nil, fmt.Errorf("%w; check the outboxes that you have closed for unsent files, then remove the file", err)
	}
	ds.files.strays, err = datadir.OpenIndex[strayRecord](filepath.Join(cfg.DataDir, datadir.StraysFile), "outboxes")
	if err != nil {
		return nil, fmt.Errorf("%w; check for files underneath the mounts of the outboxes, then remove the file", err)
	}
	for path, record := range ds.files.outboxes.All() {
		ds.ensure(path).record = record
	}
	for path, strays := range ds.files.strays.All() {
		if _, isConfigured := ds.configured(path); !isConfigured {
			strays = strayRecord{Abandoned: strays.Abandoned}
		}
		ds.ensure(path).strays = strays
	}
	for _, key := range slices.Sorted(maps.Keys(ds.files.formers.All())) {
		ds.loadFormer(key, ds.files.formers.Get(key))
	}
	return ds, nil
}

// loadFormer adds a former directory. An orphaned one is also stored as a closed outbox, and takes over that record.
func (ds *directories) loadFormer(key string, stored formerRecord) {
	d := &directory{view: view{
		state: stateWaiting, spool: stored.Spool, path: cmp.Or(stored.Path, key), formerKey: key,
		isDrained: stored.Empty, record: outboxRecord{ID: stored.ID},
	}}
	closed := ds.at(d.path)
	isStoredTwice := closed != nil && closed.record.ID == stored.ID
	if _, isConfigured := ds.configured(d.path); isStoredTwice && !isConfigured {
		d.state = stateOrphaned
		d.record = closed.record
		ds.forget(closed)
	}
	ds.list = append(ds.list, d)
}

// updateRecord copies from the role of a directory what the node must know after that role is closed.
func (ds *directories) updateRecord(d *directory) {
	next := d.view
	id := d.role.outbox.SpoolID().String()
	if d.state == stateDraining {
		next.record = outboxRecord{ID: id}
		next.path = d.role.lastPath()
		next.isDrained = d.role.isDrained()
	} else {
		next.record = outboxRecord{
			outboxSettings: settingsOf(d.cfg), ID: id, Mount: d.role.mount, Managed: d.cfg.Managed,
			Origin: ds.mounts.LastOrigin(d.spool), HadFiles: d.record.HadFiles,
		}
	}
	ds.locked(func() { d.view = next })
}

// save writes the state files that have changed. After a failure, the next check retries.
func (ds *directories) save() {
	outboxes := map[string]outboxRecord{}
	formers := map[string]formerRecord{}
	strays := map[string]strayRecord{}
	for _, d := range ds.list {
		if d.state.isFormer() && d.path != "" {
			key := addFormer(formers, d.view)
			ds.locked(func() { d.formerKey = key })
		}
		if !ds.ownsPath(d) {
			continue
		}
		if d.record.ID != "" {
			outboxes[d.path] = d.record
		}
		// A restart must end the report of stray files under a closed outbox, because confirm does not.
		_, isConfigured := ds.configured(d.spool)
		if isConfigured && d.strays.Files > 0 {
			strays[d.path] = d.strays
		} else if d.strays.Abandoned != "" {
			strays[d.path] = strayRecord{Abandoned: d.strays.Abandoned}
		}
	}
	err := errors.Join(ds.files.formers.Replace(formers), ds.files.outboxes.Replace(outboxes), ds.files.strays.Replace(strays))
	if err != nil {
		ds.log.Debug("cannot record the outboxes", "err", err)
	}
}

// ownsPath reports whether a directory is stored and counted under its path. Mounts can give several
// directories the same path.
func (ds *directories) ownsPath(d *directory) bool {
	if owner := ds.at(d.path); owner != nil {
		return owner == d
	}
	for _, orphan := range ds.in(stateOrphaned) {
		if orphan.path == d.path {
			return orphan == d
		}
	}
	return false
}

// addFormer adds a former directory to entries, and returns its map key: its path, or "<path>#<id>" if another directory
// has that path.
func addFormer(entries map[string]formerRecord, d view) string {
	key := d.path
	stored := formerRecord{Spool: d.spool, ID: d.record.ID, Empty: d.isDrained}
	if other, isTaken := entries[key]; isTaken && other.ID != stored.ID {
		stored.Path = d.path
		key += "#" + stored.ID
	}
	entries[key] = stored
	return key
}
