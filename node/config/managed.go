package config

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// The subdirectories of [Managed.BaseDir]. Each has one directory per cluster.
const (
	OutDir = "out"
	InDir  = "in"
)

// Managed configures the outboxes and inboxes that a site derives from its token: one for each cluster that
// the token names and the file does not. The token supplies only cluster names and options. Every
// path comes from these settings.
type Managed struct {
	// Off is set by "managed: false". The site then has only the outboxes and inboxes of its file.
	Off bool
	// BaseDir is the absolute path of an existing directory. If it is empty, the site derives nothing.
	BaseDir string
	// Archive and Subdirectories are the settings of the same names in [Uploader] and [Collector].
	// The token can also turn Subdirectories on.
	Archive        string
	Subdirectories bool
	// InboxSubdirectories is set by "subdirectories: inboxes", which leaves the outboxes to the token.
	InboxSubdirectories bool
}

// OnlyInboxes is the value of managed.subdirectories for [Managed.InboxSubdirectories].
const OnlyInboxes = "inboxes"

// Parents returns the directories in which the node creates outboxes and inboxes, if it does.
func (m Managed) Parents() []string {
	if m.BaseDir == "" {
		return nil
	}
	return []string{filepath.Join(m.BaseDir, OutDir), filepath.Join(m.BaseDir, InDir)}
}

// Unmet is a right in a site's token for which the site has no outbox or inbox.
type Unmet struct {
	Scope string // such as send:sales
	// Problem says why the directory cannot be used. It is zero if the site has no base directory or has opted out.
	Problem Problem
}

// Failed reports whether the site should have opened a directory and could not.
func (u Unmet) Failed() bool { return u.Problem.Message != "" }

func (f fileReader) managed(n ast.Node, path string) {
	m := &f.c.Managed
	if b, ok := n.(*ast.BoolNode); ok {
		m.Off = !b.Value
		if b.Value {
			f.problems.add(f.at(n), "use managed: { base_dir: "+service.Paths().BaseDir+" }", "managed needs a base directory")
		}
		return
	}
	isMapping := f.mapping(n, path,
		field{"base_dir", f.path(&m.BaseDir)},
		field{"archive", f.path(&m.Archive)},
		field{"subdirectories", func(n ast.Node, path string) {
			if text, ok := n.(*ast.StringNode); ok && text.Value == OnlyInboxes {
				m.InboxSubdirectories = true
				return
			}
			f.boolean(&m.Subdirectories)(n, path)
		}},
	)
	if isMapping && !f.positions.given(join(path, "base_dir")) {
		f.problems.add(f.at(n), "add base_dir: "+service.Paths().BaseDir+", or use managed: false", "managed.base_dir is missing")
	}
}

// checkManaged validates the settings. It ignores the token's rights, so that no change at the centre can
// keep a site from starting.
func (c Config) checkManaged(ps *Problems) {
	if c.Managed.BaseDir == "" {
		return
	}
	if c.Kind() != KindClient || c.Security.TokenFile == "" {
		ps.add(c.At("managed"), "remove it, and list the directories under uploaders and collectors", "managed applies only to a site with network.token_file")
		return
	}
	hasRun := len(c.OpenedDirs()) > 0 // then the node waits for a file system that is not mounted yet
	baseDir := Directory{Role: "managed.base_dir", Path: c.Managed.BaseDir, At: c.At("managed.base_dir")}
	checkExists(ps, baseDir, hasRun || c.source.draft.creates(c.Managed.BaseDir))
}

// rights returns the content of the node's token, or the zero Token if it has none.
func (c Config) rights() keyring.Token {
	_, token, _ := keyring.FromToken(string(c.Security.Token)) // loadToken has reported an invalid token
	return token
}

// WithRights returns the configuration with the managed outboxes and inboxes of a token, and without
// the file's inboxes whose rights were withdrawn. It inspects directories but changes nothing.
func (c Config) WithRights(token keyring.Token) Config {
	if token.ID == "" {
		return c
	}
	c.Uploaders = slices.DeleteFunc(slices.Clone(c.Uploaders), func(u Uploader) bool { return u.Managed })
	c.Collectors = slices.DeleteFunc(slices.Clone(c.Collectors), func(col Collector) bool { return col.Managed })
	if c.source.listed != nil {
		c.Collectors = slices.Clone(c.source.listed)
		c.source.listed = nil
	}
	c.Unmet = nil
	c.Overridden = nil
	c.OwnOptions = nil
	c.resetSendOptions()
	d := derivation{Config: &c, token: token, taken: c.Directories(), subdirectories: c.Managed.Subdirectories || token.Subdirectories}
	for _, scope := range slices.Compact(slices.Sorted(slices.Values(token.Scopes))) {
		if cluster, ok := strings.CutPrefix(scope, keyring.ScopeSend); ok && cluster != "*" {
			d.addOutbox(fsm.ClusterName(cluster))
		} else if cluster, ok := strings.CutPrefix(scope, keyring.ScopeCollect); ok && cluster != "*" {
			d.addInbox(fsm.ClusterName(cluster))
		}
	}
	d.applySendOptions()
	// An inbox whose right the centre has withdrawn could never register, and would keep the site stuck.
	withdrawn := func(col Collector) bool { return token.Revision > 0 && !token.MayCollect(string(col.Cluster)) }
	if slices.ContainsFunc(c.Collectors, withdrawn) {
		c.source.listed = slices.DeleteFunc(slices.Clone(c.Collectors), func(col Collector) bool { return col.Managed })
		c.Collectors = slices.DeleteFunc(c.Collectors, withdrawn)
	}
	return c
}

// derivation adds the managed outboxes and inboxes to a Config.
type derivation struct {
	*Config
	token          keyring.Token
	taken          []Directory // the directories that have a role so far
	subdirectories bool
}

func (c *derivation) addOutbox(cluster fsm.ClusterName) {
	if slices.ContainsFunc(c.Uploaders, func(u Uploader) bool { return c.sendsTo(u, cluster) }) {
		return
	}
	path, ok := c.reserve(roleOutbox, cluster)
	if !ok {
		return
	}
	u := defaultUploader()
	u.Name = path
	u.Spool = path
	u.Managed = true
	u.Archive = c.Managed.Archive
	u.Subdirectories = c.subdirectories
	// reserve has checked the name
	u.Nexthop, _ = routing.NewRules(routing.Rule{Match: regexp.MustCompile(""), Clusters: []fsm.ClusterName{cluster}})
	c.Uploaders = append(c.Uploaders, c.withDefaultArchive(u, "managed"))
}

func (c *derivation) addInbox(cluster fsm.ClusterName) {
	options := withoutImplied(c.token.Options[string(cluster)])
	if i := slices.IndexFunc(c.Collectors, func(col Collector) bool { return col.Cluster == cluster }); i >= 0 {
		own := c.Collectors[i].options()
		c.OwnOptions = c.OwnOptions.Edited(OptionsByCluster{string(cluster): own}, c.token.Options)
		// The token does not record that an option was turned off, so any change of the rights may have been that.
		mayBeTurnedOff := c.token.Revision > 0 && !containsAll(options, own)
		if !containsAll(own, options) || mayBeTurnedOff {
			c.Overridden = append(c.Overridden, string(cluster))
		}
		return
	}
	path, ok := c.reserve(roleInbox, cluster)
	if !ok {
		return
	}
	if reason, remedy := c.unsupported(cluster, path, options); reason != "" {
		c.refuse(keyring.ScopeCollect+string(cluster), reason, remedy)
		return
	}
	col := defaultCollector().withOptions(options)
	col.Cluster = cluster
	col.Spool = path
	col.Managed = true
	col.Subdirectories = col.Subdirectories || c.subdirectories || c.Managed.InboxSubdirectories
	switch {
	case c.Network.Tunnel:
		col.Address = defaultAddress
	case net.ParseIP(c.Advertise).IsLoopback():
		col.Address = c.Advertise
	default:
		col.Address = "0.0.0.0"
	}
	c.Collectors = append(c.Collectors, col)
}

// unsupported returns why a managed inbox cannot have its options, or "". Such an inbox stays closed, so that
// files wait at their senders instead of arriving without an option that the operator relies on.
func (c *derivation) unsupported(cluster fsm.ClusterName, path string, options []string) (reason string, remedy message.Text) {
	turnOff := func(option string) message.Text {
		return message.Format("run %s",
			message.RunOnMember("sites set", message.Site(c.token.Holder)).With("--collect", message.Word(string(cluster)+",no-"+option)))
	}
	if name, found := UnknownOption(options); found {
		return "this version does not know the option " + quote(name), message.Format("upgrade bucket-relay at the site, or %s", turnOff(name))
	}
	option := RetainOption(options)
	if option == "" {
		return "", nil
	}
	if c.isOnWindows() {
		return RetainFeature(option).reason(), turnOff(option)
	}
	existing := path // a new directory will be on the file system of its parent
	for existing != c.Managed.BaseDir && existing != filepath.Dir(existing) && !Exists(existing) {
		existing = filepath.Dir(existing)
	}
	if inbox.CheckTags(existing) != nil {
		return "the option " + option + " needs extended attributes, which are not available in " + path,
			message.Format("%s, or put that directory on a Linux file system that has them, such as ext4, XFS or btrfs", turnOff(option))
	}
	return "", nil
}

func containsAll(list, wanted []string) bool {
	return !slices.ContainsFunc(wanted, func(s string) bool { return !slices.Contains(list, s) })
}

// reserve returns the directory of a cluster and adds it to taken. If there is no usable directory, it
// records the right as unmet.
func (c *derivation) reserve(role string, cluster fsm.ClusterName) (path string, ok bool) {
	scope := keyring.ScopeSend + string(cluster)
	parent := OutDir
	if role == roleInbox {
		scope = keyring.ScopeCollect + string(cluster)
		parent = InDir
	}
	if c.Managed.BaseDir == "" {
		c.Unmet = append(c.Unmet, Unmet{Scope: scope})
		return "", false
	}
	// An identifier has no separator and no leading dot. Windows also reserves some names, and drops a final dot.
	name := string(cluster)
	losesFinalDot := os.PathSeparator != '/' && strings.HasSuffix(name, ".")
	if fsm.CheckIdent(name) != nil || !filepath.IsLocal(name) || losesFinalDot {
		c.refuse(scope, fmt.Sprintf("%s is not a valid name for a directory", quote(name)), message.Of("use another cluster"))
		return "", false
	}
	path = filepath.Join(c.Managed.BaseDir, parent, string(cluster))
	u := locate(Resolve(path))
	u.Role = role
	u.Path = path
	u.recursive = c.subdirectories
	u.clusters = []fsm.ClusterName{cluster}
	if reason, remedy := c.unusable(u, c.taken); reason != "" {
		c.refuse(scope, reason, remedy)
		return "", false
	}
	c.taken = append(c.taken, u)
	return path, true
}

// unusable returns why a managed directory must not be opened, or "".
func (c Config) unusable(u Directory, taken []Directory) (reason string, remedy message.Text) {
	ownEntry := message.Format("at the site, give the cluster another directory with %s", message.Run("add").Mention())
	if info, err := os.Lstat(u.Path); err == nil && !info.IsDir() { // a symbolic link could lead anywhere
		return u.Path + " is a symbolic link or a file", message.Of("at the site, move it away")
	}
	for _, v := range taken {
		if reason, _ := collision(u, v); reason != "" {
			return reason, ownEntry
		}
		if reason, _ := collision(v, u); reason != "" {
			return reason, ownEntry
		}
		if v.Role == RoleDataDir && within(u, v) && !within(locate(Resolve(c.Managed.BaseDir)), v) {
			return u.Path + " is inside data_dir", ownEntry
		}
	}
	for _, file := range c.Files() {
		if within(locate(filepath.Dir(Resolve(absolute("", file)))), u) {
			return fmt.Sprintf("%s contains the node's file %s", u.Path, file), ownEntry
		}
	}
	var ps Problems
	c.checkPlace(&ps, u)
	if u.Role == roleInbox {
		c.checkInboxFileSystem(&ps, u)
	}
	if len(ps) > 0 {
		return ps[0].Message, ps[0].RemedyText()
	}
	return "", nil
}

func (c *Config) refuse(scope, reason string, remedy message.Text) {
	kind := "outbox"
	if strings.HasPrefix(scope, keyring.ScopeCollect) {
		kind = "inbox"
	}
	_, cluster, _ := strings.Cut(scope, ":")
	var ps Problems
	ps.Add(c.At("managed.base_dir"), remedy, "cannot open an %s for cluster %s: %s", kind, cluster, reason)
	c.Unmet = append(slices.Clip(c.Unmet), Unmet{Scope: scope, Problem: ps[0]})
}

// WithoutManaged returns the configuration without the managed outboxes and inboxes for which fails returns a reason.
// They are added to Unmet.
func (c Config) WithoutManaged(fails func(path string) (reason string, remedy message.Text)) Config {
	failed := func(scope, path string) bool {
		reason, remedy := fails(path)
		if reason != "" {
			c.refuse(scope, reason, remedy)
		}
		return reason != ""
	}
	uploaders := slices.DeleteFunc(slices.Clone(c.Uploaders), func(u Uploader) bool {
		return u.Managed && failed(keyring.ScopeSend+filepath.Base(u.Spool), u.Spool)
	})
	collectors := slices.DeleteFunc(slices.Clone(c.Collectors), func(col Collector) bool {
		return col.Managed && failed(keyring.ScopeCollect+string(col.Cluster), col.Spool)
	})
	c.Uploaders = uploaders
	c.Collectors = collectors
	return c
}

// managedWarnings reports the managed directories that cannot be used, and the file's inboxes that are closed.
func (c Config) managedWarnings(ps *Problems) {
	for i, col := range c.source.listed {
		if !slices.Contains(c.Collectors, col) {
			permit := message.RunOnMember("sites set", message.Site(c.Name)).With("--collect", message.Cluster(col.Cluster))
			ps.Add(c.At(fmt.Sprintf("collectors[%d].cluster", i)), message.Format("to open it, run %s", adminCommand(permit)),
				"the inbox %s is closed, because this site has no right to collect for cluster %s", col.Spool, col.Cluster)
		}
	}
	for _, u := range c.Unmet {
		if u.Failed() {
			*ps = append(*ps, u.Problem)
		}
	}
}
