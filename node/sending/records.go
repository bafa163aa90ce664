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
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// The node must report unsent files even if their directory has left the configuration, has been replaced, or is hidden
// by a mount. This file stores what the next start needs for that, in three files of the data directory. Each file maps
// paths to records.
//
// For example, /srv/out is an outbox. An operator renames it to /srv/out.old and creates a new /srv/out. The node
// finds that the spool id at /srv/out has changed from A to B, and stores:
//
//	outboxes.json          "/srv/out":     {"name": "out", "id": "B", …}      the current directory of each outbox
//	former-outboxes.json   "/srv/out.old": {"spool": "/srv/out", "id": "A"}   the directories that were replaced
//	stray-files.json       no entry                                           the files underneath a mount
//
// If the outbox then leaves the configuration, /srv/out.old is orphaned, and gets an entry in outboxes.json as well.
//
// The state of a directory is not stored, because it follows from the records and the configuration. The files of
// every release must open; see "Directories" in node/DESIGN.md.

// recordFiles are the three files.
type recordFiles struct {
	outboxes *datadir.Index[outboxRecord] // by the directory's path
	formers  *datadir.Index[formerRecord] // by the key that formerEntries chooses
	strays   *datadir.Index[strayRecord]  // by the directory's path
}

// outboxRecord is what the node needs to recognize the directory of an outbox, and to count its files, after the outbox
// has left the configuration. That can happen while the node is stopped, so the record is saved as soon as the directory
// is open.
type outboxRecord struct {
	outboxSettings
	// ID is the spool id. A directory at the same path with another id, or with none, is not this outbox.
	ID string `json:"id"`
	// Mount is the mount point of the directory's file system. It distinguishes an unmounted directory from a removed one.
	Mount string `json:"mount,omitempty"`
	// Managed says that the outbox came from a site's right to send, and not from the configuration file.
	Managed bool `json:"managed,omitempty"`
	// Origin is the directory's place in its file system. It distinguishes a directory that a mount covers from a
	// removed one.
	Origin datadir.Origin `json:"origin,omitzero"`
	// HadFiles says that the last count found unsent files. Only then is a directory that cannot be read a problem.
	HadFiles bool `json:"had_files,omitempty"`
	// LastRun is [outbox.Leftovers.LastRun] at the first count after the outbox was closed, in hexadecimal. If a later
	// count finds another value, the directory has been opened as an outbox again, and the node stops reporting it.
	LastRun string `json:"last_run,omitempty"`
}

// outboxSettings is the part of an outbox's configuration that a report about its closed directory needs.
type outboxSettings struct {
	// These settings appear in the report and in its remedy.
	Name    string `json:"name"`
	Copy    string `json:"copy,omitempty"`    // the directory that was copied into the outbox
	Cluster string `json:"cluster,omitempty"` // empty unless the rules name exactly one cluster

	// These settings say which files the outbox would have sent. Ignore, Filter and FinalNames are regular expressions.
	// Match and Exclude have one pattern on each line. They cannot be slices, because a record must be comparable.
	Subdirectories bool   `json:"subdirectories,omitempty"`
	Ignore         string `json:"ignore,omitempty"`
	Filter         string `json:"filter,omitempty"`
	FinalNames     string `json:"final_names,omitempty"`
	Match          string `json:"match,omitempty"`
	Exclude        string `json:"exclude,omitempty"`
	HasDoneFiles   bool   `json:"done_files,omitempty"`
	// ExcludeRules has the rules of exclude_from, because that file may be removed with the setting.
	ExcludeRules string `json:"exclude_rules,omitempty"`
}

// settingsOf converts the configuration of an outbox to its stored form.
func settingsOf(c config.Uploader) outboxSettings {
	s := outboxSettings{Name: c.Name, Copy: c.Copy, Subdirectories: c.Subdirectories}
	if clusters := c.Nexthop.Clusters(); len(clusters) == 1 {
		s.Cluster = string(clusters[0])
	}
	s.Match = strings.Join(c.Match, "\n")
	s.Exclude = strings.Join(c.Exclude, "\n")
	s.HasDoneFiles = c.Ready == string(intake.DoneFile)
	if c.Copy == "" { // the outbox of a copied directory has only queued files
		s.ExcludeRules = c.ExcludeFrom.Rules()
	}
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

// selection converts the stored settings back to a selection of the files that count as unsent.
func (s outboxSettings) selection() outbox.Selection {
	selection := config.Uploader{
		Subdirectories: s.Subdirectories,
		Match:          strings.Split(s.Match, "\n"),
		Exclude:        strings.Split(s.Exclude, "\n"),
		Filter:         compileStored(s.Filter),
		Ignore:         compileStored(s.Ignore),
		FinalNames:     compileStored(s.FinalNames),
	}.Selection()
	selection.HasDoneFiles = s.HasDoneFiles
	selection.ExcludeFrom, _ = spool.ParseExcludeRules(s.ExcludeRules) // as in compileStored
	return selection
}

// compileStored compiles a stored regular expression. It returns nil if source is empty or invalid. Only a damaged
// record has an invalid expression, and its directory is then counted as if that setting were absent.
func compileStored(source string) *regexp.Regexp {
	if source == "" {
		return nil
	}
	pattern, _ := regexp.Compile(source)
	return pattern
}

// formerRecord describes a former outbox: a directory that was replaced while it still held files.
type formerRecord struct {
	// ConfiguredPath is the path of the outbox, at which another directory is now.
	ConfiguredPath string `json:"spool"`
	// ID is the spool id, which distinguishes the directory from others at the same path.
	ID string `json:"id"`
	// LastPath is where the directory was last seen. It is empty if the map key of the record is that path.
	LastPath string `json:"path,omitempty"`
	// IsDrained says that no files were left to send, so nothing is lost if the directory disappears.
	IsDrained bool `json:"empty,omitempty"`
}

// strayRecord describes the stray files of one outbox; see strays.go.
type strayRecord struct {
	Files   int    `json:"files"`
	Example string `json:"example"`          // the name of one file; empty if the directory is unreadable, which counts as one file
	Place   string `json:"place"`            // the file system and the directory that have the files; see bareDir.place
	Hidden  bool   `json:"hidden,omitempty"` // a mount covers the files now
	Oldest  int64  `json:"oldest,omitempty"` // the earliest modification time, in Unix nanoseconds
	// Abandoned is the fingerprint of stray files that an operator has given up with `bucket-relay confirm`. Each start
	// finds those files again, and the fingerprint keeps it from reporting them.
	Abandoned string `json:"abandoned,omitempty"`
}

// fingerprint identifies a set of stray files by their number and their age.
func (r strayRecord) fingerprint() string { return fmt.Sprintf("%d:%d", r.Files, r.Oldest) }

// withoutFiles returns a record that reports no files, but still remembers the abandoned ones.
func (r strayRecord) withoutFiles() strayRecord { return strayRecord{Abandoned: r.Abandoned} }

// openRecordFiles reads the three files. A missing file has no records.
func openRecordFiles(dataDir string) (recordFiles, error) {
	const field = "outboxes" // the JSON field that has the records, in all three files
	formers, err := datadir.OpenIndex[formerRecord](filepath.Join(dataDir, datadir.FormersFile), field)
	if err != nil {
		return recordFiles{}, fmt.Errorf("%w; the file lists former outboxes with unsent files: move those files to an outbox, then remove it", err)
	}
	outboxes, err := datadir.OpenIndex[outboxRecord](filepath.Join(dataDir, datadir.OutboxesFile), field)
	if err != nil {
		return recordFiles{}, fmt.Errorf("%w; check the outboxes that you have closed for unsent files, then remove the file", err)
	}
	strays, err := datadir.OpenIndex[strayRecord](filepath.Join(dataDir, datadir.StraysFile), field)
	if err != nil {
		return recordFiles{}, fmt.Errorf("%w; check for files underneath the mounts of the outboxes, then remove the file", err)
	}
	return recordFiles{outboxes: outboxes, formers: formers, strays: strays}, nil
}

// loadOutboxDirs builds the list of directories from the records. The current directories start as closed, and the
// former ones as waiting or orphaned. followConfiguration later gives each the state that the configuration implies.
func loadOutboxDirs(cfg Config) (*outboxDirs, error) {
	files, err := openRecordFiles(cfg.DataDir)
	if err != nil {
		return nil, err
	}
	ds := &outboxDirs{files: files, mounts: cfg.Mounts, isInbox: cfg.IsInbox, log: cfg.Logger, cfg: slices.Clone(cfg.Outboxes)}
	for path, record := range files.outboxes.All() {
		ds.ensureCurrentAt(path).record = record
	}
	for path, strays := range files.strays.All() {
		if _, isConfigured := ds.configured(path); !isConfigured { // see strayEntries
			strays = strays.withoutFiles()
		}
		ds.ensureCurrentAt(path).strays = strays
	}
	for _, key := range slices.Sorted(maps.Keys(files.formers.All())) {
		ds.loadFormer(key, files.formers.Get(key))
	}
	return ds, nil
}

// loadFormer adds a former directory to the list. It must follow the loading of outboxes.json.
//
// An orphaned directory has an entry in that file too, so the list already has it as a closed directory. loadFormer
// merges the two into one.
func (ds *outboxDirs) loadFormer(key string, stored formerRecord) {
	former := &outboxDir{view: view{
		state:          stateWaiting,
		configuredPath: stored.ConfiguredPath,
		path:           cmp.Or(stored.LastPath, key),
		formerKey:      key,
		isDrained:      stored.IsDrained,
		record:         outboxRecord{ID: stored.ID},
	}}
	closed := ds.currentAt(former.path)
	isInBothFiles := closed != nil && closed.record.ID == stored.ID
	_, isOutboxAgain := ds.configured(former.path)
	if isInBothFiles && !isOutboxAgain {
		former.state = stateOrphaned
		former.record = closed.record
		ds.forget(closed)
	}
	ds.list = append(ds.list, former)
}

// updateRecord copies from the role of a directory what the node must know after that role is closed. It changes only
// the memory; save writes the files.
func (ds *outboxDirs) updateRecord(d *outboxDir) {
	next := d.view // a copy, so that the role is read without the mutex
	id := d.role.outbox.SpoolID().String()
	if d.state == stateDraining { // these fields become a formerRecord
		next.record = outboxRecord{ID: id}
		next.path = d.role.lastPath()
		next.isDrained = d.role.isDrained()
	} else {
		next.record = outboxRecord{
			outboxSettings: settingsOf(d.cfg),
			ID:             id,
			Mount:          d.role.mount,
			Managed:        d.cfg.Managed,
			Origin:         ds.mounts.LastOrigin(d.configuredPath),
			HadFiles:       d.record.HadFiles,
		}
	}
	ds.locked(func() { d.view = next })
}

// save writes each of the three files if its records have changed. After a failure, the next check retries.
func (ds *outboxDirs) save() {
	formers, keys := ds.formerEntries()
	for d, key := range keys {
		ds.locked(func() { d.formerKey = key }) // a remedy names the entry
	}
	outboxes := ds.outboxEntries()
	strays := ds.strayEntries()
	err := errors.Join(ds.files.formers.Replace(formers), ds.files.outboxes.Replace(outboxes), ds.files.strays.Replace(strays))
	if err != nil {
		ds.log.Debug("cannot record the outboxes", "err", err)
	}
}

// formerEntries returns the content of former-outboxes.json, and the map key of each directory in it. That key is the
// directory's last path. If another former directory has that path too, the key is "<path>#<spool id>".
func (ds *outboxDirs) formerEntries() (entries map[string]formerRecord, keys map[*outboxDir]string) {
	entries = map[string]formerRecord{}
	keys = map[*outboxDir]string{}
	for _, d := range ds.list {
		if !d.state.isFormer() || d.path == "" { // without a path, the next start could not find the directory
			continue
		}
		key := d.path
		record := formerRecord{ConfiguredPath: d.configuredPath, ID: d.record.ID, IsDrained: d.isDrained}
		if other, isTaken := entries[key]; isTaken && other.ID != record.ID {
			key = d.path + "#" + record.ID
			record.LastPath = d.path
		}
		entries[key] = record
		keys[d] = key
	}
	return entries, keys
}

// outboxEntries returns the content of outboxes.json.
func (ds *outboxDirs) outboxEntries() map[string]outboxRecord {
	entries := map[string]outboxRecord{}
	for _, d := range ds.list {
		if wasOpened := d.record.ID != ""; wasOpened && ds.ownsPath(d) {
			entries[d.path] = d.record
		}
	}
	return entries
}

// strayEntries returns the content of stray-files.json.
//
// Only a configured outbox keeps its count of stray files across a restart. `bucket-relay confirm` has no effect on a
// closed outbox, so a restart is the only way to end its report.
func (ds *outboxDirs) strayEntries() map[string]strayRecord {
	entries := map[string]strayRecord{}
	for _, d := range ds.list {
		if !ds.ownsPath(d) {
			continue
		}
		_, isConfigured := ds.configured(d.configuredPath)
		switch {
		case isConfigured && d.strays.Files > 0:
			entries[d.path] = d.strays
		case d.strays.Abandoned != "":
			entries[d.path] = d.strays.withoutFiles()
		}
	}
	return entries
}

// ownsPath reports whether d is the one directory that is stored and counted under d.path. Several directories can have
// the same path, for example if a mount covers one of them. The current directory then owns the path, or else the first
// orphaned one. A draining or waiting directory never owns its path, and appears only in former-outboxes.json.
func (ds *outboxDirs) ownsPath(d *outboxDir) bool {
	if current := ds.currentAt(d.path); current != nil {
		return current == d
	}
	for _, orphan := range ds.in(stateOrphaned) {
		if orphan.path == d.path {
			return orphan == d
		}
	}
	return false
}
