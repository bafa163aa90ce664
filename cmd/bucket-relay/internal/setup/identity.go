package setup

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// ErrOtherNode is returned by CheckDataDir if the data directory holds a node with another name, and the policy is Refuse.
var ErrOtherNode = errors.New("has the identity of another node")

// ErrOtherKey is returned by CheckDataDir if the data directory holds a network that the plan's network key does not
// open, and the policy is Refuse.
var ErrOtherKey = errors.New("holds a node of an existing network")

// Succession says what becomes of the identities that an earlier node has left on the machine.
type Succession struct {
	Previous string `json:"name,omitempty"` // of the earlier node; empty if it is unknown
	// SetAside is the directory to which the next start moves the earlier node's state, or empty.
	SetAside string `json:"set_aside,omitempty"`
	// Renewed lists the outboxes, copied directories and inboxes that get new identities.
	Renewed []string `json:"renewed,omitempty"`
	// Queued counts the files that the new node finds in the earlier node's queues, including dead letters.
	Queued int `json:"queued,omitempty"`
	// Recorded lists the copied directories that keep the earlier node's record of sent and skipped files.
	Recorded []string `json:"recorded,omitempty"`
	// Unknown lists the directories that keep their identities, because nothing shows whose they were.
	Unknown []string `json:"unknown,omitempty"`
	// IsRenamed reports that the node keeps its identity under another name.
	IsRenamed bool `json:"renamed,omitempty"`
	// KeepsNetwork reports that the node keeps the state of a network to which its new credentials do not belong.
	KeepsNetwork bool `json:"keeps_network,omitempty"`
}

// IsNewNode reports whether the next start replaces an identity.
func (s Succession) IsNewNode() bool { return s.SetAside != "" || len(s.Renewed) > 0 }

// CheckDataDir returns an error if the data directory holds a node that only the policy Replace may replace.
func (p Plan) CheckDataDir() error {
	n := p.findPrevious()
	switch {
	case p.Existing != Refuse, p.hasPendingReset(n.dataDir):
		return nil
	case p.isInit() && ReadState(n.dataDir).isKeylessMember(): // it has no network key to lose
		return nil
	case p.leavesNetwork(n) && p.NetworkID == "":
		return p.otherKeyError(ReadState(n.dataDir))
	case p.leavesNetwork(n):
		return fmt.Errorf("%s holds a node of another network; add --force to set its state aside, or give --data-dir; nothing was changed", n.dataDir)
	case n.id.NetworkID != "" && p.isOtherName(n.name) && !p.isRepeated():
		return fmt.Errorf("the data directory %s %w, %s", n.dataDir, ErrOtherNode, n.name)
	}
	return nil
}

func (p Plan) otherKeyError(s State) error {
	switch {
	case p.IsKeyNew:
		return fmt.Errorf("%s %w", s.Dir, ErrOtherKey)
	case s.Key == "":
		return fmt.Errorf("%s %w, which has not run as a member with a network key", s.Dir, ErrOtherKey)
	}
	return fmt.Errorf("%s %w, which has another network key than %s", s.Dir, ErrOtherKey, p.networkKey())
}

// OtherNode returns the name of the machine's present node if the plan has another name, or else "".
func (p Plan) OtherNode() string {
	if name := p.findPrevious().name; p.isOtherName(name) {
		return name
	}
	return ""
}

// LeavesNetwork reports whether the machine has the state of another network than the plan's.
func (p Plan) LeavesNetwork() bool { return p.leavesNetwork(p.findPrevious()) }

// LacksSettings reports whether the machine's configuration is missing or empty, as after a purge of the package.
func (p Plan) LacksSettings() bool {
	text, err := readRegular(p.ConfigFile)
	return err == nil && HasOnlyComments(text)
}

// isInit reports whether the plan is for the first member of a network.
func (p Plan) isInit() bool { return p.IsMember() && len(p.Seeds) == 0 }

// formsNetwork reports whether the node may form a new network, alone or with others.
func (p Plan) formsNetwork() bool { return p.isInit() || p.Expect > 0 }

// isRepeated reports whether the plan's configuration and credentials are already in place.
func (p Plan) isRepeated() bool {
	files, err := p.files()
	return err == nil && len(files) == 0
}

// leavesNetwork compares the ids of the networks. If the plan has no id, a member's network key decides.
func (p Plan) leavesNetwork(n previousNode) bool {
	switch {
	case n.id.NetworkID == "":
		return false
	case p.NetworkID != "":
		return n.id.NetworkID != p.NetworkID
	case !p.IsMember() || p.isRepeated():
		return false
	}
	s := ReadState(n.dataDir)
	if p.HasKeyOf(s) {
		return false
	}
	mayHaveKey := s.isKeyUnknown && !p.IsKeyNew
	return !mayHaveKey
}

func (p Plan) hasPendingReset(dataDir string) bool {
	pending, _ := datadir.ReadReset(dataDir) // a damaged request is for no node
	return pending.IsFor(p.Name, []string{p.networkKey()})
}

// networkKey returns the id of a member's newest network key, or of the network key that has signed a site's token.
func (p Plan) networkKey() string {
	if ring, err := keyring.ParseRing(p.Keys); err == nil {
		return ring.Newest().String()
	}
	_, token, _ := keyring.FromToken(p.Token) // the loader rejects an invalid token
	return token.Key.String()
}

// mayReset reports whether the command asks for more than new credentials of the same network, or the start of the configured node.
func (p Plan) mayReset(n previousNode) bool {
	isFirstJoin := p.Existing == Refuse && !p.isInit() && !p.isRepeated()
	return p.Existing == Replace || isFirstJoin || p.renewsIntoNewNetwork(n)
}

// renewsIntoNewNetwork reports whether a renewal follows a hub that init has replaced, so that the site's state is of no
// use. With the same network key, the hub can still adopt the site, which then needs its state.
func (p Plan) renewsIntoNewNetwork(n previousNode) bool {
	if p.Existing != Renew || !p.leavesNetwork(n) {
		return false
	}
	cfg, _ := load(p.ConfigFile) // Check reports the error
	_, previous, err := keyring.FromToken(string(cfg.Security.TokenInFile))
	return err == nil && previous.Key.String() != p.networkKey()
}

// planReset returns the request for the node's next start, or the zero value if all identities stay.
func (p Plan) planReset(n previousNode) datadir.Reset {
	var r datadir.Reset
	if p.hasPendingReset(n.dataDir) { // an earlier run may have had evidence that it has replaced since
		r, _ = datadir.ReadReset(n.dataDir)
	}
	if !p.mayReset(n) {
		return r
	}
	isOtherNode := p.NewIdentity || p.isOtherName(n.name)
	changesNetwork := p.isInit() || p.leavesNetwork(n)
	if n.hasState && (isOtherNode || changesNetwork) {
		r.Dir = cmp.Or(r.Dir, unusedPreviousDir(n.dataDir))
		r.FormsNetwork = p.isInit() || (p.formsNetwork() && changesNetwork)
		if changesNetwork {
			r.NetworkKey = p.networkKey()
		}
	}
	if !p.isInit() { // no other node of a new network has these ids
		r.Inherited = append(r.Inherited, p.inheritedIDs(n)...)
		slices.Sort(r.Inherited)
		r.Inherited = slices.Compact(r.Inherited)
	}
	if r.Dir != "" || len(r.Inherited) > 0 {
		r.Name = p.Name
		r.PreviousID = n.id.NodeID
	}
	return r
}

// inheritedIDs returns the ids of the outboxes and ledgers that belong to other nodes.
func (p Plan) inheritedIDs(n previousNode) (ids []string) {
	if p.NewIdentity || p.isOtherName(n.name) {
		ids = slices.Clone(n.recorded)
	}
	for _, d := range n.dirs {
		if p.NewIdentity || p.isOtherName(d.owner) {
			ids = append(ids, d.ids...)
		}
	}
	if known, err := datadir.OpenInherited(n.dataDir); err == nil { // the node renews these without a restart
		ids = slices.DeleteFunc(ids, known.Get)
	}
	return ids
}

// unusedPreviousDir returns a value for [datadir.Reset.Dir].
func unusedPreviousDir(dataDir string) string {
	date := time.Now().UTC().Format(time.DateOnly)
	name := date
	for n := 2; exists(filepath.Join(dataDir, datadir.PreviousDir, name)); n++ {
		name = fmt.Sprintf("%s.%d", date, n)
	}
	return name
}

// describe returns the effects of a request, which may be zero.
func (p Plan) describe(n previousNode, r datadir.Reset, next config.Config) (s Succession) {
	reportsUnknown := p.mayReset(n) && !p.isInit()
	if r.Dir != "" {
		s.SetAside = r.Destination(n.dataDir)
	} else {
		s.IsRenamed = !p.isInit() && p.isOtherName(n.id.Name)
		s.KeepsNetwork = p.leavesNetwork(n)
		if reportsUnknown && n.hasState && n.name == "" {
			s.Unknown = []string{n.dataDir}
		}
	}
	if s.SetAside != "" || s.IsRenamed {
		s.Previous = n.name
	}
	named := p.namedDirs(next, n.dataDir)
	for _, d := range n.dirs {
		dir, isPlanned := named[d.path]
		if !isPlanned {
			continue
		}
		isRenewed := slices.Contains(r.Inherited, d.ids[0])
		if isRenewed {
			s.Previous = cmp.Or(s.Previous, d.owner)
			s.Renewed = append(s.Renewed, dir)
		} else if reportsUnknown && d.owner == "" {
			s.Unknown = append(s.Unknown, dir)
		}
		if !isRenewed && s.SetAside == "" {
			continue
		}
		queued, _ := outbox.CountClaimed(d.path) // an inbox has no queues
		s.Queued += queued.Files
		if exists(filepath.Join(d.path, copydir.LogPath)) {
			s.Recorded = append(s.Recorded, dir)
		}
	}
	return s
}

// namedDirs maps the paths of the planned outboxes and inboxes to the directories that the operator knows. The two differ
// for a copied directory.
func (p Plan) namedDirs(next config.Config, dataDir string) map[string]string {
	named := map[string]string{}
	for _, s := range slices.Concat(p.Outboxes(), p.Inboxes()) {
		named[s.Path] = s.Path
	}
	next.DataDir = dataDir
	for _, s := range p.CopyDirs {
		named[next.DefaultSpoolOf(s.Path)] = s.Path
	}
	return named
}

// requestReset leaves the request for the node's next start. It withdraws a request for another configuration.
func (p Plan) requestReset(in *installer) error {
	n := p.findPrevious()
	r := p.planReset(n)
	in.result.Succession = p.describe(n, r, in.result.Config)
	if !p.mayReset(n) {
		return nil
	}
	path := filepath.Join(n.dataDir, datadir.ResetFile)
	if r.Name == "" {
		in.obsolete = append(in.obsolete, path)
		return nil
	}
	if err := in.writeReset(path, r); err != nil {
		return fmt.Errorf("prepare the data directory, which --data-dir chooses: %w", err)
	}
	in.result.Written = append(in.result.Written, path)
	return nil
}

// writeReset replaces the request atomically, so that a crash cannot lose a pending request.
func (in *installer) writeReset(path string, r datadir.Reset) error {
	old, err := readRegular(path)
	if err != nil {
		return err
	}
	if err := in.makeDataDir(filepath.Dir(path)); err != nil {
		return err
	}
	uid, gid := in.owner.IDs()
	if err := safepath.ReplaceFile(path, r.Encode(), 0o644, uid, gid); err != nil {
		return err
	}
	in.undo = append(in.undo, func() error {
		if old == "" {
			return safepath.Remove(path)
		}
		return safepath.ReplaceFile(path, []byte(old), 0o644, uid, gid)
	})
	return nil
}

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

// KeepsToken reports whether the machine already has the plan's token, and does not ask for a new identity.
func (p Plan) KeepsToken() bool {
	files, err := p.files()
	return err == nil && !p.NewIdentity && !slices.ContainsFunc(files, func(f file) bool { return f.isSecret })
}

// KeptNodeID returns the node id that the machine has and keeps, or "".
func (p Plan) KeptNodeID() string {
	n := p.findPrevious()
	if p.planReset(n).Dir != "" {
		return ""
	}
	return n.id.NodeID
}

// isOtherName reports whether a name is known, and is not the planned one.
func (p Plan) isOtherName(name string) bool { return name != "" && !strings.EqualFold(name, p.Name) }
