package setup

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/edit"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// The lists of a configuration.
const (
	uploaders  = "uploaders"
	collectors = "collectors"
)

// Addition describes outboxes and inboxes as they should be. Whatever it does not name stays as it is.
type Addition struct {
	// Send, Copy and Collect have resolved paths. An empty path means the cluster's present directories, or else
	// the default directory of an outbox or inbox.
	Send, Copy, Collect []Spool
	On, Off             config.OptionsByCluster // the inbox options to turn on and off
	Subdirectories      *bool
	Archive             *string // a resolved path, or "" to delete delivered files
	Staging             string  // the resolved outbox of the one directory in Copy, or "" to keep it
	Dir                 string  // the parent of default directories
	Local               LocalOptions
	Alarms              Alarms
	Modes               map[string]string // see [Plan.Modes]

	options config.Options // of one directory; see narrowed
}

// Add returns the change that opens or changes outboxes and inboxes. It writes nothing.
// A result that the loader rejects is reported as [config.Problems].
func (n Installed) Add(a Addition) (*Change, error) {
	c, err := n.newChange()
	if err != nil {
		return nil, err
	}
	c.repairs = true
	if a.Archive != nil && *a.Archive != "" {
		c.use(sharing{dir: *a.Archive}, true)
	}
	for _, s := range a.Send {
		if err := c.addOutbox(s, a.narrowed(a.Local.Send, s)); err != nil {
			return nil, err
		}
	}
	for _, s := range a.Copy {
		if err := c.addCopies(s, a); err != nil {
			return nil, err
		}
	}
	for _, s := range a.Collect {
		if err := c.addInbox(s, a.narrowed(a.Local.Collect, s)); err != nil {
			return nil, err
		}
	}
	if err := c.addModes(a.Modes); err != nil {
		return nil, err
	}
	if err := c.addAlarms(a.Alarms); err != nil {
		return nil, err
	}
	return c, nil
}

// addCopies applies an addition to one copied directory, or without a path to each copied directory of the cluster.
func (c *Change) addCopies(s Spool, a Addition) error {
	paths := []string{s.Path}
	if s.Path == "" {
		paths = c.copiedTo(s.Cluster)
	}
	if len(paths) == 0 {
		return fmt.Errorf("no directory is copied to the cluster %s yet; use --copy %[1]s=DIRECTORY", s.Cluster)
	}
	if len(paths) > 1 && a.Staging != "" {
		return fmt.Errorf("each copied directory needs its own staging area; use --copy %s=DIRECTORY", s.Cluster)
	}
	for _, path := range paths {
		if err := c.addCopy(Spool{s.Cluster, path}, a.narrowed(a.Local.Copy, s)); err != nil {
			return err
		}
	}
	return nil
}

// copiedTo returns the directories that are copied to a cluster.
func (c *Change) copiedTo(cluster string) (paths []string) {
	for _, u := range c.Next.Uploaders {
		if u.Copy != "" && slices.Contains(u.Nexthop.Clusters(), fsm.ClusterName(cluster)) {
			paths = append(paths, u.Copy)
		}
	}
	return paths
}

// isPath reports whether a configured path leads to a resolved one.
func isPath(configured, resolved string) bool {
	path, _ := ResolveDir(configured) // an unusable path is compared as it is
	leadsThere := path != "" && path == resolved
	return config.SamePath(configured, resolved) || leadsThere
}

func setting(name, value string) edit.Setting { return edit.Setting{Name: name, Value: value} }

func (c *Change) addOutbox(s Spool, a Addition) error {
	if err := c.checkNotCopied(s.Path); err != nil {
		return err
	}
	serves := func(u config.Uploader) bool { return slices.Contains(u.Nexthop.Clusters(), fsm.ClusterName(s.Cluster)) }
	found := slices.DeleteFunc(slices.Clone(c.Next.Uploaders), func(u config.Uploader) bool {
		isOfCluster := s.Path == "" && serves(u) && u.Copy == ""
		return !isPath(u.Spool, s.Path) && !isOfCluster
	})
	if len(found) == 0 {
		changesPresent := s.Path == "" && (len(a.options) > 0 || a.Subdirectories != nil)
		if copied := c.copiedTo(s.Cluster); changesPresent && len(copied) > 0 {
			return fmt.Errorf("the cluster %s has the copied directory %s and no outbox; change that directory with --copy %[1]s, or add an outbox with --send %[1]s=DIRECTORY", s.Cluster, copied[0])
		}
		if err := c.keepManagedOutbox(s.Cluster); err != nil {
			return err
		}
		found = []config.Uploader{{
			Spool:          cmp.Or(s.Path, filepath.Join(a.Dir, config.OutDir, s.Cluster)),
			Archive:        c.Next.Managed.Archive,
			Subdirectories: c.Next.Managed.Subdirectories || c.Token().Subdirectories,
		}}
	}
	for _, old := range found {
		if others := old.Nexthop.Clusters(); len(others) > 0 && !serves(old) {
			return fmt.Errorf("%s is the outbox for the cluster %s; to send its files to %s instead, first run 'bucket-relay close' for it", old.Spool, others[0], s.Cluster)
		}
		if err := c.changeOutbox(s, old, a); err != nil {
			return err
		}
	}
	return c.validate()
}

// changeOutbox applies an addition to one outbox. A new outbox has no name yet.
func (c *Change) changeOutbox(s Spool, old config.Uploader, a Addition) error {
	deletes := a.Archive != nil && *a.Archive == ""
	if old.HasDefaultArchive {
		old.Archive = ""
		old.Keep = 0
	}
	u := old
	u.Subdirectories = *cmp.Or(a.Subdirectories, &old.Subdirectories)
	u.Archive = *cmp.Or(a.Archive, &old.Archive)
	c.Outboxes = append(c.Outboxes, Opened{
		Spool:             Spool{s.Cluster, u.Spool},
		IsNew:             old.Name == "",
		Subdirectories:    u.Subdirectories,
		HadSubdirectories: old.Subdirectories,
		Archive:           u.Archive,
	})
	c.use(sharing{dir: cmp.Or(s.Path, u.Spool), files: true, subdirectories: u.Subdirectories}, s.Path != "")
	var changes []edit.Setting
	if u.Subdirectories != old.Subdirectories {
		changes = append(changes, setting("subdirectories", strconv.FormatBool(u.Subdirectories)))
	}
	if deletes && (old.Archive != "" || old.HasDefaultArchive) {
		changes = append(changes, setting("after", "delete"))
	} else if u.Archive != old.Archive && (old.Archive == "" || !isPath(old.Archive, u.Archive)) {
		if content, _ := Survey(u.Archive, true, func(string) bool { return true }); u.Keep > 0 && content.Files > 0 { // sharing reports an error
			return fmt.Errorf("the outbox %s has the setting keep, which would delete the files in %s; choose an empty archive", u.Spool, u.Archive)
		}
		changes = append(changes, setting("after.archive", scalar(u.Archive)))
	}
	if old.Managed && len(changes) == 0 && !a.options.HasValues() {
		return nil
	}
	index := slices.IndexFunc(c.Next.ListedUploaders(), func(l config.Uploader) bool { return l.Spool == u.Spool })
	if old.Name == "" || old.Managed {
		if err := c.appendOutbox(s.Cluster, u); err != nil {
			return err
		}
		index = lastEntry
		changes = nil
		if deletes && message.ThisSystem.IsWindows() { // a new entry would have the default archive
			changes = []edit.Setting{setting("after", "delete")}
		}
	}
	return c.set(config.OutboxSchema(), index, u.Spool, changes, a.options)
}

func (c *Change) appendOutbox(cluster string, u config.Uploader) error {
	entry := outboxEntry(Spool{cluster, u.Spool}, u.ListedArchive(), u.Subdirectories)
	c.recordEntry(u.Spool, entry[2:])
	return c.draft.Append(uploaders, entry...)
}

// outboxEntry returns the settings of a new outbox. The options follow the first two settings.
func outboxEntry(s Spool, archive string, subdirectories bool) []edit.Setting {
	entry := []edit.Setting{setting("spool", scalar(s.Path)), setting("nexthop", "[ { match: '', cluster: "+scalar(s.Cluster)+" } ]")}
	if archive != "" {
		entry = append(entry, setting("after", "{ archive: "+scalar(archive)+" }"))
	}
	if subdirectories {
		entry = append(entry, setting("subdirectories", "true"))
	}
	return entry
}

// inboxEntry returns the settings of a new inbox. An empty address is the default.
func inboxEntry(s Spool, address string, options []edit.Setting) []edit.Setting {
	entry := []edit.Setting{setting("cluster", scalar(s.Cluster)), setting("spool", scalar(s.Path))}
	if address != "" {
		entry = append(entry, setting("address", scalar(address)))
	}
	return append(entry, options...)
}

// inboxes returns all inboxes of a configuration, including those that lack their right.
func inboxes(c config.Config) []config.Collector {
	return append(c.ListedCollectors(),
		slices.DeleteFunc(slices.Clone(c.Collectors), func(col config.Collector) bool { return !col.Managed })...)
}

// addInbox moves the cluster's inbox if it has another path. A second inbox would split or repeat the files.
func (c *Change) addInbox(s Spool, a Addition) error {
	found := slices.DeleteFunc(inboxes(c.Next), func(col config.Collector) bool { return string(col.Cluster) != s.Cluster })
	if i := slices.IndexFunc(found, func(col config.Collector) bool { return isPath(col.Spool, s.Path) }); i >= 0 {
		found = found[i : i+1]
	} else if s.Path != "" && (len(found) > 1 || slices.ContainsFunc(c.Inboxes, func(o Opened) bool { return o.Cluster == s.Cluster })) {
		return fmt.Errorf("the cluster %s would have several inboxes on this node; list each of them under collectors in %s", s.Cluster, c.Config.File)
	}
	if len(found) == 0 {
		found = []config.Collector{{Subdirectories: true}}
	}
	for _, old := range found {
		if err := c.changeInbox(s, old, a); err != nil {
			return err
		}
	}
	return c.validate()
}

// changeInbox applies an addition to one inbox. A new inbox has no path yet.
func (c *Change) changeInbox(s Spool, old config.Collector, a Addition) error {
	isNew := old.Spool == ""
	keepsSubdirectories := old.Subdirectories && !isNumbered(a.options)
	subdirectories := *cmp.Or(a.Subdirectories, new(keepsSubdirectories || slices.Contains(a.On[s.Cluster], config.OptionResults)))
	path := cmp.Or(s.Path, old.Spool, filepath.Join(a.Dir, config.InDir, s.Cluster))
	var all, changes []edit.Setting
	if !isNew && !isPath(old.Spool, path) {
		changes = append(changes, setting("spool", scalar(path)))
		c.Moved = append(c.Moved, Spool{s.Cluster, old.Spool})
	}
	if old.Acknowledge == config.AcknowledgePublished && slices.Contains(a.On[s.Cluster], config.OptionWorker) {
		changes = append(changes, setting("acknowledge", "")) // an earlier no-processed would contradict the worker
	}
	choose := func(name, on, off string, had, has bool) {
		value := off
		if has {
			value = on
			all = append(all, setting(name, on))
		}
		if has != had {
			changes = append(changes, setting(name, value))
		}
	}
	kept := config.OptionsByCluster{}
	for _, o := range config.InboxOptions() {
		name, on, _ := strings.Cut(o.Setting, ": ")
		had := old.HasOption(o.Name) || (isNew && slices.Contains(c.Token().Options[s.Cluster], o.Name))
		keeps := had && !slices.Contains(a.Off[s.Cluster], o.Name)
		if _, isNamed := a.options[name]; o.IsDefaultWithEach() && slices.Contains(a.Off[s.Cluster], o.Name) && !isNamed {
			choose(name, o.Off, "", false, true)
			continue
		}
		choose(name, on, o.Off, had, keeps || slices.Contains(a.On[s.Cluster], o.Name))
		if keeps {
			kept[s.Cluster] = append(kept[s.Cluster], o.Name)
		}
	}
	if err := config.CheckTurnedOff(kept, a.Off); err != nil {
		return err
	}
	losesResults := old.Results && slices.Contains(a.Off[s.Cluster], config.OptionResults) // which may only have implied them
	choose("subdirectories", "true", "false", old.Subdirectories && !losesResults, subdirectories)
	gainsTree := !old.Tree && a.options[config.OptionTree] == "true"
	c.Inboxes = append(c.Inboxes, Opened{
		Spool:              Spool{s.Cluster, path},
		IsNew:              isNew,
		Subdirectories:     subdirectories,
		HadSubdirectories:  old.Subdirectories,
		AsksSubdirectories: a.Subdirectories != nil,
		GainsTree:          gainsTree,
		GainsResults:       !old.Results && slices.Contains(a.On[s.Cluster], config.OptionResults),
	})
	hasDirectories := subdirectories || old.BySender || slices.Contains(a.On[s.Cluster], config.OptionBySender)
	c.use(sharing{dir: path, isInbox: true, subdirectories: hasDirectories, isTree: old.Tree || gainsTree}, s.Path != "")
	if old.Managed && len(changes) == 0 && !a.options.HasValues() {
		return nil
	}
	if !isNew && !old.Managed {
		return c.set(config.InboxSchema(), slices.Index(c.Next.ListedCollectors(), old), old.Spool, changes, a.options)
	}
	c.recordEntry(path, all)
	if err := c.draft.Append(collectors, inboxEntry(Spool{s.Cluster, path}, c.collectorAddress(), all)...); err != nil {
		return err
	}
	return c.setOptions(config.InboxSchema(), lastEntry, path, a.options)
}

// collectorAddress returns the listen address of a new inbox, or "" for the default.
func (n Installed) collectorAddress() string {
	cfg := n.Config
	host, _, _ := net.SplitHostPort(cfg.HTTP) // the loader has accepted it
	hasDefaultInboxes := len(cfg.Collectors) == 0 || cfg.Collectors[0].Address == host
	switch {
	case cfg.Network.Tunnel || cfg.Kind() == config.KindStatic:
		return ""
	case !n.IsSite() && cfg.HTTP == config.DefaultHTTP && hasDefaultInboxes: // the flags of start may derive other addresses
		return ""
	case len(cfg.Collectors) > 0:
		return cfg.Collectors[0].Address
	case !n.IsSite() && host != "":
		return host
	}
	return Plan{Advertise: cfg.Advertise}.collectorAddress()
}

func (c *Change) set(schema config.Schema, index int, path string, changes []edit.Setting, options config.Options) error {
	return c.update(schema.List, index, path, slices.Concat(changes, schema.Settings(options)))
}

func (c *Change) recordEntry(path string, options []edit.Setting) {
	effect := NewEntry
	for _, s := range options {
		effect += ", " + s.String()
	}
	c.Edits = append(c.Edits, Edit{Path: path, Effect: effect})
}

// Close returns the change that removes the entries of directories. It writes nothing. A directory that is
// already closed is not an error.
func (n Installed) Close(dirs ...string) (*Change, error) {
	c, err := n.newChange()
	if err != nil {
		return nil, err
	}
	for _, dir := range dirs {
		if err := c.close(dir); err != nil {
			return nil, err
		}
		if err := c.validate(); err != nil {
			return nil, err
		}
	}
	for _, u := range c.Next.Uploaders {
		if u.Managed && slices.ContainsFunc(dirs, func(dir string) bool { return isPath(u.Spool, dir) }) {
			return nil, c.explainManaged(u.Spool, "--no-send")
		}
	}
	for _, col := range c.Next.Collectors {
		if col.Managed && slices.ContainsFunc(dirs, func(dir string) bool { return isPath(col.Spool, dir) }) {
			return nil, c.explainManaged(col.Spool, "--no-collect")
		}
		if col.Managed { // the node treats the default directory as the inbox's new path
			c.Moved = append(c.Moved, slices.DeleteFunc(spoolsOf(c.Inboxes), func(s Spool) bool { return s.Cluster != string(col.Cluster) })...)
		}
	}
	return c, nil
}

func (c *Change) explainManaged(dir, flag string) error {
	return fmt.Errorf("the site opens %s for as long as it has the right; run `%sbucket-relay sites set %s %s %s` on a member",
		dir, service.Sudo, c.Config.Name, flag, filepath.Base(dir))
}

func (c *Change) close(dir string) error {
	for i, u := range c.Next.ListedUploaders() {
		if isPath(u.Dir(), dir) {
			c.Outboxes = append(c.Outboxes, Opened{Spool: Spool{string(cmp.Or(u.Nexthop.Clusters()...)), u.Dir()}, IsCopied: u.Copy != ""})
			return c.remove(uploaders, i, u.Dir())
		}
	}
	for i, col := range c.Next.ListedCollectors() {
		if isPath(col.Spool, dir) {
			c.Inboxes = append(c.Inboxes, Opened{Spool: Spool{string(col.Cluster), col.Spool}})
			return c.remove(collectors, i, col.Spool)
		}
	}
	wasCopied := exists(c.Config.DefaultSpoolOf(dir))
	if wasCopied || exists(filepath.Join(dir, ".relay")) || slices.Contains(spoolPaths(c.Config), dir) {
		return nil
	}
	return fmt.Errorf("%s is not an outbox or inbox in %s, which has %s", dir, c.Config.File, cmp.Or(strings.Join(spoolPaths(c.Config), ", "), "none"))
}

// remove deletes an entry and records its lines, because add does not bring its settings back.
func (c *Change) remove(list string, index int, path string) error {
	lines := func() []string { return strings.Split(strings.ReplaceAll(c.draft.String(), "\r", ""), "\n") }
	before := lines()
	if err := c.draft.Remove(list, index); err != nil {
		return err
	}
	after := lines()
	for len(before) > 0 && len(after) > 0 && before[0] == after[0] {
		before = before[1:]
		after = after[1:]
	}
	for len(before) > 0 && len(after) > 0 && before[len(before)-1] == after[len(after)-1] {
		before = before[:len(before)-1]
		after = after[:len(after)-1]
	}
	c.Edits = append(c.Edits, Edit{Path: path, Effect: "entry removed", Removed: before})
	return nil
}

// spoolPaths returns the paths of all outboxes and inboxes.
func spoolPaths(c config.Config) (paths []string) {
	for _, u := range c.Uploaders {
		paths = append(paths, u.Dir())
	}
	for _, col := range inboxes(c) {
		paths = append(paths, col.Spool)
	}
	return paths
}

func spoolsOf(opened []Opened) (spools []Spool) {
	for _, o := range opened {
		spools = append(spools, o.Spool)
	}
	return spools
}

// addModes records the modes with which the node creates clusters.
func (c *Change) addModes(modes map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(modes)) {
		mode := modes[name]
		if c.IsSite() {
			return fmt.Errorf("--mode applies only on a member; run `sudo bucket-relay clusters set %s --mode %s` there", name, mode)
		}
		isRecorded := func(old fsm.Cluster) bool { return string(old.Name) == name && string(old.Mode) == mode }
		if slices.ContainsFunc(c.Next.Clusters, isRecorded) {
			continue
		}
		if err := c.draft.SetText([]string{"clusters", name, "mode"}, mode); err != nil {
			return err
		}
		c.Edits = append(c.Edits, Edit{Path: "cluster " + name, Effect: "mode: " + mode})
		if err := c.validate(); err != nil {
			return err
		}
	}
	return nil
}
