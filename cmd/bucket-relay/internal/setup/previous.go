package setup

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// previousNode is what an earlier node has left on the machine. Any part may be missing, because people who prepare an
// image remove the configuration, the data directory, or single files.
type previousNode struct {
	dataDir  string
	hasState bool
	id       datadir.Identity // zero if it is missing or damaged
	name     string           // empty if it is unknown
	dirs     []usedDir        // the outboxes and inboxes that can be read now
	recorded []string         // the ids of outboxes and ledgers in the data directory's records
}

// usedDir is an outbox or inbox that a node has opened.
type usedDir struct {
	path  string
	ids   []string // two if the directory is both an outbox and an inbox
	owner string   // the name of that node; empty if it is unknown
}

// findPrevious only reads. It treats unreadable files as missing, because the node reports them.
func (p Plan) findPrevious() previousNode {
	n := previousNode{dataDir: p.plannedDataDir()}
	n.hasState = datadir.HasNodeState(n.dataDir)
	n.id, _ = datadir.ReadIdentity(filepath.Join(n.dataDir, datadir.IdentityFile))
	n.name = cmp.Or(n.id.Name, configuredName(p.ConfigFile))
	n.recorded = recordedIDs(n.dataDir)
	for _, path := range p.spoolCandidates(n.dataDir) {
		d := usedDir{path: path, ids: idsAt(path), owner: cmp.Or(datadir.ReadNameFile(path), n.name)}
		if slices.ContainsFunc(d.ids, func(id string) bool { return slices.Contains(n.recorded, id) }) {
			d.owner = cmp.Or(n.id.Name, d.owner) // a closed directory keeps its .relay/node-name when the node is renamed
			n.name = cmp.Or(n.name, d.owner)
		}
		if len(d.ids) > 0 {
			n.dirs = append(n.dirs, d)
		}
	}
	return n
}

// plannedDataDir is firstDataDir before the configuration is written.
func (p Plan) plannedDataDir() string {
	if p.Existing == Renew {
		cfg, _ := load(p.ConfigFile) // Check reports the error
		if cfg.DataDir != unsetDataDir(p.ConfigFile) {
			return cfg.DataDir
		}
	}
	return p.firstDataDir(Result{Config: config.Config{DataDir: cmp.Or(p.DataDir, unsetDataDir(p.ConfigFile))}})
}

// unsetDataDir returns the data directory that load returns for a configuration without that setting.
func unsetDataDir(configFile string) string {
	return config.DefaultDataDirOf(configFile, func(string) string { return "" })
}

var nameSetting = regexp.MustCompile(`(?m)^name: +["']?([^\s"'#]+)`)

// configuredName returns the setting name. The loader would reject a configuration whose token was removed.
func configuredName(configFile string) string {
	text, _ := readRegular(configFile)
	if match := nameSetting.FindStringSubmatch(text); match != nil {
		return match[1]
	}
	return ""
}

// spoolCandidates returns the planned outboxes and inboxes, and the directories that the node may open later by itself.
func (p Plan) spoolCandidates(dataDir string) (paths []string) {
	for _, s := range slices.Concat(p.Outboxes(), p.Inboxes()) {
		paths = append(paths, s.Path)
	}
	for _, parent := range append(p.ManagedParents(), filepath.Join(dataDir, config.CopiesDir)) {
		entries, _ := os.ReadDir(parent)
		for _, e := range entries {
			paths = append(paths, filepath.Join(parent, e.Name()))
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

func idsAt(path string) (ids []string) {
	for _, read := range []func(string) (spool.SpoolID, error){outbox.ReadSpoolID, inbox.LedgerIDAt} {
		if id, err := read(path); err == nil {
			ids = append(ids, id.String())
		}
	}
	return ids
}

// recordedIDs also covers the directories that are closed, or whose disks are not mounted.
func recordedIDs(dataDir string) (ids []string) {
	if ledgers, err := datadir.OpenIndex[string](filepath.Join(dataDir, datadir.LedgersFile), "ledgers"); err == nil {
		ids = slices.Collect(maps.Keys(ledgers.All()))
	}
	for file, field := range map[string]string{datadir.DirectoriesFile: "directories", datadir.OutboxesFile: "outboxes"} {
		records, err := datadir.OpenIndex[datadir.Directory](filepath.Join(dataDir, file), field)
		if err != nil {
			continue
		}
		for _, d := range records.All() {
			ids = append(ids, d.ID)
		}
	}
	return slices.DeleteFunc(ids, func(id string) bool { return id == "" }) // an archive has no id
}

// DroppedDirs returns the directories in the machine's present configuration that the plan does not use. It omits the
// default directories below Dir, which follow the clusters of the invitation.
func (p Plan) DroppedDirs() (dirs []string) {
	cfg, _ := load(p.ConfigFile) // an unusable configuration has no directories in use
	for _, u := range cfg.Uploaders {
		dirs = append(dirs, cmp.Or(u.Copy, u.Spool))
	}
	for _, c := range cfg.Collectors {
		dirs = append(dirs, c.Spool)
	}
	planned := slices.Concat(p.Outboxes(), p.Inboxes(), p.CopyDirs)
	return slices.DeleteFunc(dirs, func(dir string) bool {
		isPlanned := slices.ContainsFunc(planned, func(s Spool) bool { return s.Path == dir })
		return isPlanned || filepath.Dir(filepath.Dir(dir)) == p.Dir
	})
}

// HasUsedInvitation reports whether the machine has already become a new site with the plan's token.
func (p Plan) HasUsedInvitation() bool {
	dataDir := p.plannedDataDir()
	if p.IsMember() || p.hasPendingReset(dataDir) {
		return false
	}
	path, token := p.secret()
	stored, _ := readRegular(path) // Check reports the error
	return stored == token && exists(filepath.Join(dataDir, datadir.PreviousDir))
}

// isOtherName reports whether a name is known, and is not the planned one.
func (p Plan) isOtherName(name string) bool { return name != "" && !strings.EqualFold(name, p.Name) }
