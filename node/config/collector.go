package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Collector configures one inbox and the address on which it receives files.
type Collector struct {
	// ID identifies the collector in the network. The default is the id that the static file lists
	// for this cluster and address. Without a static file the default is empty, and package network
	// derives an id.
	ID fsm.CollectorID `setting:"id"`
	// Cluster is the routing target this collector is part of.
	Cluster fsm.ClusterName `setting:"cluster"`
	// Address is the IP address or host name to listen on. The default is the static file's address
	// for this id, or else 127.0.0.1. A member that derives its addresses uses the interface of its other ports.
	Address string `setting:"address"`
	// Port is 1–65535. The default is the static file's port for this id. Without a static file the
	// default is 0, and the network assigns a port.
	Port int `setting:"port"`
	// Spool is the absolute path of the inbox, an existing directory.
	Spool string `setting:"-"`
	// OnConflict is what happens to a file whose name is taken: "suffix", "reject" or "replace". The default is empty;
	// see [inbox.ConflictUpdate].
	OnConflict string `setting:"on_conflict"`
	// Subdirectories accepts files for subdirectories of the inbox, and creates them as needed.
	Subdirectories bool `setting:"subdirectories"`
	// Tree also accepts hidden files, empty directories and the executable bit. It implies Subdirectories.
	Tree bool `setting:"tree"`
	// Results fails the job of a moved file if the name of its result is taken. It implies Subdirectories.
	Results bool `setting:"results"`
	// BySender publishes each file in a directory that has the name of its sender.
	BySender bool `setting:"by_sender"`
	// Numbered puts a rising number in front of each file's name. It excludes Subdirectories, BySender and
	// any OnConflict but "suffix".
	Numbered bool `setting:"numbered"`
	// Acknowledge says when a sender may delete a file: [AcknowledgePublished], or [AcknowledgeProcessed], which excludes
	// the OnConflict "replace". The default is empty, and means the former unless [Collector.Served] applies.
	Acknowledge Acknowledge `setting:"acknowledge"`
	// Worker makes the inbox part of a pool, in which senders move unfinished files to the workers that need them.
	// It implies [AcknowledgeProcessed], and the mode one for a new cluster.
	Worker bool `setting:"worker"`
	// DeclinesWorker is set if the entry states `worker: false`, which [Collector.Served] respects.
	DeclinesWorker bool `setting:"worker,stated"`
	// MaxUnfinished leaves further files with their senders while a worker has this many. The default, 0, is like
	// UnfinishedAuto, but applies only to outboxes.
	MaxUnfinished UnfinishedLimit `setting:"max_unfinished"`
	// FileMode is the mode of published files. It must allow the consumer to read them. The default
	// is 0640.
	FileMode fs.FileMode `setting:"file_mode"`
	// FileGroup is the group of published files, by name or number. If it is empty, the default,
	// the operating system chooses the group.
	FileGroup string `setting:"file_group"`
	// MaxFileBytes is the size above which files are permanently rejected. The default, 0, accepts
	// any file that fits on the disk.
	MaxFileBytes int64 `setting:"max_file_size"`
	// ReserveBytes is the free space to keep on the inbox's disk. A file that would use it is
	// rejected. The default, 0, means 1 % of the disk, at most 256 MiB.
	ReserveBytes int64 `setting:"reserve"`
	// Managed is set if the inbox comes from the site's token instead of the file. See [Managed].
	Managed bool `setting:"-"`
	// IsOfWork is set by `bucket-relay work`, which processes the inbox in the node's own process.
	IsOfWork bool `setting:"-"`
	// Tries is the flag --tries of that command. It is positive if IsOfWork is set.
	Tries int `setting:"-"`
}

// Acknowledge is the moment at which a collector releases a file's sender from keeping the file.
type Acknowledge string

// The values of the setting acknowledge.
const (
	AcknowledgePublished Acknowledge = "published" // the file is durable in the inbox
	AcknowledgeProcessed Acknowledge = "processed" // the consumer has finished with the file
)

// SupportsProcessed reports whether the file system of dir is suitable for [AcknowledgeProcessed].
func SupportsProcessed(dir string) bool { return inbox.CheckTags(dir) == nil }

// Served returns the settings that are in force while `bucket-relay each` serves the inbox. mode is its cluster's mode.
// The caller must check [SupportsProcessed].
//
// A numbered inbox becomes no worker, because the files behind a failed one would use up the worker's limit.
func (c Collector) Served(mode fsm.Mode) Collector {
	if c.Acknowledge == AcknowledgePublished || c.KeepsFiles() {
		return c
	}
	c.Acknowledge = AcknowledgeProcessed
	if mode == fsm.ModeOne && !c.DeclinesWorker && !c.Numbered {
		c.Worker = true
	}
	return c
}

// HasDirectories reports whether the collector publishes files below the root of its inbox.
func (c Collector) HasDirectories() bool { return c.Subdirectories || c.BySender }

// KeepsFiles reports whether the readers of the inbox usually leave its files in place.
func (c Collector) KeepsFiles() bool { return c.IsMirror() || c.Results }

// IsMirror reports whether the inbox is meant to hold its senders' files under their exact names.
func (c Collector) IsMirror() bool { return c.Tree || c.OnConflict == "replace" }

// Updates reports whether the inbox has the policy [inbox.ConflictUpdate]. An inbox for a consumer gets every version.
func (c Collector) Updates() bool {
	return c.OnConflict == "" && !c.Numbered && c.Acknowledge != AcknowledgeProcessed
}

// ReplacesResults reports whether a newer run of an input replaces the older one. An inbox for a consumer gets every run.
func (c Collector) ReplacesResults() bool {
	return c.Results || c.Updates() || c.OnConflict == "replace"
}

// HasOption reports whether the collector's settings amount to an inbox option.
func (c Collector) HasOption(name string) bool { return slices.Contains(c.options(), name) }

// ListedCollectors returns the entries of the file's list collectors, in order. They include the inboxes that
// are closed for lack of a right.
func (c Config) ListedCollectors() []Collector {
	if c.source.listed != nil {
		return slices.Clone(c.source.listed)
	}
	return slices.DeleteFunc(slices.Clone(c.Collectors), func(col Collector) bool { return col.Managed })
}

func defaultCollector() Collector {
	return Collector{FileMode: 0o640}
}

// defaultAddress is the listen address of a collector without a configured address.
const defaultAddress = "127.0.0.1"

func (f fileReader) collectors(n ast.Node, path string) {
	f.list(n, path, func(n ast.Node, path string) {
		c := defaultCollector()
		isMapping := f.mapping(n, path,
			field{"id", f.text((*string)(&c.ID))},
			field{"cluster", f.text((*string)(&c.Cluster))},
			field{"address", f.text(&c.Address)},
			field{"port", f.integer(&c.Port)},
			field{"spool", f.path(&c.Spool)},
			field{"on_conflict", f.text(&c.OnConflict)},
			field{"subdirectories", f.boolean(&c.Subdirectories)},
			field{"tree", f.boolean(&c.Tree)},
			field{"results", f.boolean(&c.Results)},
			field{"by_sender", f.boolean(&c.BySender)},
			field{"numbered", f.boolean(&c.Numbered)},
			field{"acknowledge", f.text((*string)(&c.Acknowledge))},
			field{"worker", f.boolean(&c.Worker)},
			field{"max_unfinished", f.unfinishedLimit(&c.MaxUnfinished)},
			field{"file_mode", f.fileMode(&c.FileMode)},
			field{"file_group", f.group(&c.FileGroup)},
			field{"max_file_size", f.size(&c.MaxFileBytes)},
			field{"reserve", f.size(&c.ReserveBytes)},
		)
		if isMapping {
			isGiven := func(setting string) bool { return f.positions.given(join(path, setting)) }
			f.c.Collectors = append(f.c.Collectors, c.withTree(isGiven).withWorker(isGiven).withResults(isGiven))
		}
	})
}

// completeCollectors fills in missing ids, ports and addresses from the static table. A collector
// that still has no address gets the default from deriveAddresses.
func (c *Config) completeCollectors() {
	named := map[fsm.CollectorID]bool{}
	for _, col := range c.Collectors {
		named[col.ID] = true
	}
	for i := range c.Collectors {
		col := &c.Collectors[i]
		if entry, ok := c.staticEntry(*col, named); ok {
			named[entry.ID] = true
			col.ID = entry.ID
			if col.Port == 0 {
				col.Port = entry.Port
			}
			if col.Address == "" {
				col.Address = entry.Address
			}
		}
		if col.Address == "" {
			col.Address = cmp.Or(c.source.derived.inboxAddress, defaultAddress)
		}
	}
}

// staticEntry finds a collector in the table. For a collector without an id, exactly one entry of
// its cluster must match its address and port, not counting entries that other collectors already
// use. The map "named" holds the ids of those entries.
func (c *Config) staticEntry(col Collector, named map[fsm.CollectorID]bool) (found fsm.Collector, ok bool) {
	if col.ID != "" {
		return c.Table.Collector(col.ID)
	}
	for _, e := range c.Table.Clusters[col.Cluster].Collectors {
		hasOtherAddress := col.Address != "" && col.Address != e.Address
		hasOtherPort := col.Port != 0 && col.Port != e.Port
		if named[e.ID] || hasOtherAddress || hasOtherPort {
			continue
		}
		if ok {
			return fsm.Collector{}, false // ambiguous
		}
		found = e
		ok = true
	}
	return found, ok
}

// checkCollector validates one collector.
func (c Config) checkCollector(ps *Problems, i int) {
	col := c.Collectors[i]
	k := c.checker(ps, fmt.Sprintf("collectors[%d]", i))
	if col.Cluster == "" {
		k.missing("cluster", "set it to the cluster whose files this inbox receives")
	} else {
		k.identifier("cluster", string(col.Cluster))
	}
	if col.Spool == "" {
		k.missing("spool", "set it to the inbox directory")
	}
	if !isHost(col.Address) {
		k.problem("address", "use an IP address or host name of this machine, without a port", "address %s is not an IP address or host name", quote(col.Address))
	}
	if col.Port != 0 || k.given("port") {
		k.inRange("port", col.Port, 1, 65535)
	}
	if col.ID != "" {
		k.identifier("id", string(col.ID))
		for j, other := range c.Collectors[:i] {
			if col.ID == other.ID {
				path := fmt.Sprintf("collectors[%d]", j)
				k.problem("id", "give each inbox a unique id", "id %s is already used by another inbox%s", quote(string(col.ID)), onLine(c.At(path+".id", path)))
			}
		}
	}
	c.checkListing(k, col)
	if col.OnConflict != "" {
		k.oneOf("on_conflict", col.OnConflict, "suffix", "reject", "replace")
	}
	switch {
	case col.Results:
		checkResults(k, col)
	case col.Tree:
		checkTreeInbox(k, col)
	default:
		checkNumbered(k, col)
	}
	checkAcknowledge(k, col)
	checkUnfinishedLimit(k, col)
	if col.FileMode&0o400 == 0 {
		k.problem("file_mode", `include read permission for the owner, as in "0640"`, "file_mode %#o does not let the owner read the files", col.FileMode)
	}
	if !groupExists(col.FileGroup) {
		k.problem("file_group", "create it with 'groupadd "+col.FileGroup+"', or use a numeric group id", "file_group %s does not exist on this machine", quote(col.FileGroup))
	}
}

// checkAcknowledge validates the setting acknowledge against the other settings and the inbox's file system.
func checkAcknowledge(k checker, col Collector) {
	if col.Acknowledge != "" || k.given("acknowledge") {
		k.oneOf("acknowledge", string(col.Acknowledge), string(AcknowledgePublished), string(AcknowledgeProcessed))
	}
	if col.Worker && col.Acknowledge == AcknowledgePublished {
		k.problem("acknowledge", "remove acknowledge", "acknowledge: published contradicts worker, whose senders keep each file until it is processed")
	}
	if col.Acknowledge != AcknowledgeProcessed {
		return
	}
	setting, text := col.retainSetting()
	if col.OnConflict == "replace" && !col.Tree {
		k.contradiction(setting, "on_conflict", "remove one of the two settings",
			"%s contradicts on_conflict: replace: a file that is replaced before it is read would count as processed", text)
	}
	if err, ok := errors.AsType[*spool.RemedyError](inbox.CheckTags(col.Spool)); ok && !k.c.isOnWindows() { // see checkWindows
		k.problem(setting, err.Remedy.String(), "%v", err.Err)
	}
}

// checkListing validates a collector against the static file. The file must list the collector, or
// no uploader would send to it.
func (c Config) checkListing(k checker, col Collector) {
	if c.Kind() != KindStatic {
		return // the network assigns the missing values
	}
	if c.Table.Index == 0 || col.Cluster == "" {
		return // a problem with the static file or the cluster has already been reported
	}
	if col.ID == "" {
		if !k.given("id") {
			k.problem("", "set id to the inbox's id in the static file",
				"id is missing, and %s does not list exactly one matching inbox in cluster %s", c.Network.Static, col.Cluster)
		}
		return
	}
	listed, ok := c.Table.Collector(col.ID)
	switch {
	case !ok:
		k.problem("id", fmt.Sprintf("add it to that file: %s: [ { id: %s, address: %s, port: %d } ]", col.Cluster, col.ID, col.Address, max(col.Port, 10100)),
			"%s does not list inbox %s", c.Network.Static, quote(string(col.ID)))
	case listed.Cluster != col.Cluster:
		k.problem("cluster", "use the same cluster in both files", "%s lists inbox %s in cluster %s, not in %s", c.Network.Static, col.ID, listed.Cluster, col.Cluster)
	case listed.Port != col.Port:
		k.problem("port", "use the same port in both files, or remove port here",
			"%s lists inbox %s with port %d, not %d", c.Network.Static, col.ID, listed.Port, col.Port)
	}
}

// groupExists reports whether name is usable as a file's group. It does not look up numbers, and on
// Windows it accepts every name.
func groupExists(name string) bool {
	if _, err := strconv.ParseUint(name, 10, 31); err == nil || name == "" || message.ThisSystem.IsWindows() {
		return true
	}
	_, err := userdb.LookupGroup(name)
	return err == nil
}

// againstResults says why an option contradicts results.
var againstResults = map[string]string{
	OptionBySender:  "the runs of one job come from different workers",
	OptionProcessed: "a result that is replaced before it is read would count as processed",
	OptionWorker:    "a result that is replaced before it is read would count as processed",
	OptionTree:      "a worker must not create hidden or executable files",
	"numbered":      "results keep their names",
}

// withResults returns the collector with the setting that Results implies, unless its entry states that setting.
func (c Collector) withResults(isGiven func(setting string) bool) Collector {
	if c.Results && !isGiven("subdirectories") {
		c.Subdirectories = true
	}
	return c
}

// checkResults rejects the settings of a collector that contradict `results`.
func checkResults(k checker, col Collector) {
	reject := func(isSet bool, setting, text, option string) {
		if isSet {
			k.contradiction(setting, OptionResults, "remove one of the two settings", "%s contradicts results: %s", text, againstResults[option])
		}
	}
	if !col.Subdirectories {
		k.problem("subdirectories", "remove subdirectories", "subdirectories: false contradicts results, which includes them")
	}
	setting, text := col.retainSetting()
	reject(col.Acknowledge == AcknowledgeProcessed, setting, text, OptionProcessed)
	reject(col.BySender, "by_sender", "by_sender", OptionBySender)
	reject(col.Tree, OptionTree, OptionTree, OptionTree)
	reject(col.Numbered, "numbered", "numbered", "numbered")
}

// warnOfOwnResults warns of each inbox whose files a copied directory sends on, if no tag can mark them as results. That is
// intended on a node that forwards files, and the configuration does not say whether a cluster is a pool.
func (c Config) warnOfOwnResults(k checker, u Uploader) {
	if u.Copy == "" || c.source.probes.isHung(u.Copy) {
		return
	}
	selection := u.Selection()
	selection.Match = nil // it may match some results
	for _, col := range c.Collectors {
		below, err := filepath.Rel(Resolve(u.Copy), Resolve(col.Spool))
		below = filepath.ToSlash(below)
		if err != nil || !filepath.IsLocal(below) || (below != "." && !selection.Reaches(below+"/a")) {
			continue
		}
		if !c.isOnWindows() && SupportsProcessed(col.Spool) {
			continue
		}
		remedy := "use a directory outside it for the inbox, or select only the originals with the option match"
		switch {
		case len(u.Match) > 0:
			remedy = "check that " + quote(strings.Join(u.Match, " ")) + " matches no result"
		case below != ".":
			remedy = "use a directory outside it for the inbox, or add the option " + message.ShellWord("exclude=/"+below+"/") + " to --copy"
		}
		k.problem("copy", remedy, "the copied directory %s includes the inbox %s, which has no extended attributes; "+
			"if workers send their results there, each result becomes a new job",
			u.Copy, col.Spool)
	}
}

// withWorker returns the collector with the setting that Worker implies, unless its entry states that setting. It also sets
// DeclinesWorker.
func (c Collector) withWorker(isGiven func(setting string) bool) Collector {
	if c.Worker && !isGiven("acknowledge") {
		c.Acknowledge = AcknowledgeProcessed
	}
	c.DeclinesWorker = !c.Worker && isGiven("worker")
	return c
}

// retainSetting returns the name of the setting that makes senders retain files, and its spelling in a message.
func (c Collector) retainSetting() (name, text string) {
	if c.Worker {
		return OptionWorker, OptionWorker
	}
	return "acknowledge", "acknowledge: processed"
}

// RetainOption returns the option among names that makes senders retain files, or "".
func RetainOption(names []string) string {
	for _, option := range []string{OptionWorker, OptionProcessed} {
		if slices.Contains(names, option) {
			return option
		}
	}
	return ""
}

// withoutImplied returns the names of an inbox's options, except for an option that another one implies.
func withoutImplied(names []string) []string {
	if !slices.Contains(names, OptionWorker) {
		return names
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == OptionProcessed })
}

// CheckTurnedOff rejects a change that turns an option off although one of the remaining options implies it.
func CheckTurnedOff(options, off OptionsByCluster) error {
	for _, cluster := range WorkerClusters(options.Edited(nil, off)) {
		if slices.Contains(off[cluster], OptionProcessed) {
			return fmt.Errorf("no-processed contradicts the option worker of the inbox for %.100s; to turn both off, use no-worker,no-processed", cluster)
		}
	}
	return nil
}

// WorkerClusters returns the sorted clusters whose inboxes have the option worker.
func WorkerClusters(options OptionsByCluster) []string {
	return slices.DeleteFunc(options.Clusters(), func(cluster string) bool { return !slices.Contains(options[cluster], OptionWorker) })
}

// CheckWorkerMode rejects a worker in a cluster whose files never move. mode is empty if the cluster does not exist.
func CheckWorkerMode(cluster string, mode fsm.Mode) error {
	if mode == "" || mode == fsm.ModeOne {
		return nil
	}
	set := message.RunOnMember("clusters set", message.Cluster(fsm.ClusterName(cluster))).With("--mode", message.Word(string(fsm.ModeOne)))
	return message.Errorf("the option worker needs the mode one, but the cluster %s has the mode %s; run %s, or use the option processed instead", cluster, mode, set)
}

// CheckWorkerModes calls [CheckWorkerMode] for each worker among the options.
func CheckWorkerModes(options OptionsByCluster, table fsm.Table) error {
	for _, cluster := range WorkerClusters(options) {
		if err := CheckWorkerMode(cluster, table.Clusters[fsm.ClusterName(cluster)].Mode); err != nil {
			return err
		}
	}
	return nil
}

// completeModes gives the mode one to each entry of clusters that has a worker and states no mode.
func (c *Config) completeModes() {
	for i, cluster := range c.Clusters {
		hasWorker := slices.ContainsFunc(c.Collectors, func(col Collector) bool { return col.Worker && col.Cluster == cluster.Name })
		if hasWorker && !c.source.positions.given("clusters."+string(cluster.Name)+".mode") {
			c.Clusters[i].Mode = fsm.ModeOne
		}
	}
}
