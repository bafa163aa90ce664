package config

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/routing"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/safepath"
)

// The subdirectories of [Managed.BaseDir]. Each has one directory per cluster.
const (
	OutDir = "out"
	InDir  = "in"
)

// Managed configures the outboxes and inboxes that a site derives from its token: one for each cluster that
// the token names and the file does not. The token supplies only cluster names and inbox options. Every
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
		if m.Off = !b.Value; b.Value {
			f.problems.add(f.at(n), "use managed: { base_dir: /srv/relay }", "managed needs a base directory")
		}
		return
	}
	isMapping := f.mapping(n, path,
		field{"base_dir", f.path(&m.BaseDir)},
		field{"archive", f.path(&m.Archive)},
		field{"subdirectories", f.boolean(&m.Subdirectories)},
	)
	if isMapping && !f.positions.given(join(path, "base_dir")) {
		f.problems.add(f.at(n), "add base_dir: /srv/relay, or use managed: false", "managed.base_dir is missing")
	}
}

// checkManaged validates the settings. It ignores the token's rights, so that no change at the centre can
// keep a site from starting.
func (c Config) checkManaged(ps *Problems) {
	if c.Managed.BaseDir == "" {
		return
	}
	if c.Kind() != KindClient || c.Security.TokenFile == "" {
		ps.add(c.at("managed"), "remove it, and list the directories under uploaders and collectors", "managed applies only to a site with network.token_file")
		return
	}
	hasRun := len(c.knownDirectories()) > 0 // then the node waits for a file system that is not mounted yet
	checkExists(ps, directory{role: "managed.base_dir", path: c.Managed.BaseDir, at: c.at("managed.base_dir")}, hasRun)
}

// rights returns the content of the node's token, or the zero Token if it has none.
func (c Config) rights() keyring.Token {
	_, token, _ := keyring.FromToken(string(c.Security.Token)) // loadToken has reported an invalid token
	return token
}

// WithRights returns the configuration with the managed outboxes and inboxes of a token, and without
// the file's inboxes whose rights were withdrawn. It inspects directories but changes nothing;
// see [Config.CreateManaged].
func (c Config) WithRights(token keyring.Token) Config {
	if token.ID == "" {
		return c
	}
	c.Uploaders = slices.DeleteFunc(slices.Clone(c.Uploaders), func(u Uploader) bool { return u.Managed })
	c.Collectors = slices.DeleteFunc(slices.Clone(c.Collectors), func(col Collector) bool { return col.Managed })
	if c.source.listed != nil {
		c.Collectors, c.source.listed = slices.Clone(c.source.listed), nil
	}
	c.Unmet, c.Overridden, c.OwnOptions = nil, nil, nil
	d := derivation{Config: &c, token: token, taken: c.directories(), subdirectories: c.Managed.Subdirectories || token.Subdirectories}
	for _, scope := range slices.Compact(slices.Sorted(slices.Values(token.Scopes))) {
		if cluster, ok := strings.CutPrefix(scope, keyring.ScopeSend); ok && cluster != "*" {
			d.addOutbox(fsm.ClusterName(cluster))
		} else if cluster, ok := strings.CutPrefix(scope, keyring.ScopeCollect); ok && cluster != "*" {
			d.addInbox(fsm.ClusterName(cluster))
		}
	}
	// An inbox whose right the centre has withdrawn could never register, and would keep the site stuck.
	withdrawn := func(col Collector) bool { return token.Revision > 0 && !token.MayCollect(string(col.Cluster)) }
	if slices.ContainsFunc(c.Collectors, withdrawn) {
		c.source.listed = slices.DeleteFunc(slices.Clone(c.Collectors), func(col Collector) bool { return col.Managed })
		c.Collectors = slices.DeleteFunc(c.Collectors, withdrawn)
	}
	return c
}

// isManaged reports whether a path is that of a managed outbox or inbox.
func (c Config) isManaged(path string) bool {
	return slices.ContainsFunc(c.Uploaders, func(u Uploader) bool { return u.Managed && u.Spool == path }) ||
		slices.ContainsFunc(c.Collectors, func(col Collector) bool { return col.Managed && col.Spool == path })
}

// derivation adds the managed outboxes and inboxes to a Config.
type derivation struct {
	*Config
	token          keyring.Token
	taken          []directory // the directories that have a role so far
	subdirectories bool
}

func (c *derivation) addOutbox(cluster fsm.ClusterName) {
	serves := func(u Uploader) bool {
		if named := u.Nexthop.Clusters(); len(named) > 0 {
			return slices.Contains(named, cluster)
		}
		return u.Spool == filepath.Join(c.Managed.BaseDir, OutDir, string(cluster)) // an expression names no cluster
	}
	if slices.ContainsFunc(c.Uploaders, serves) {
		return
	}
	path, ok := c.reserve(roleOutbox, cluster)
	if !ok {
		return
	}
	u := defaultUploader()
	u.Name, u.Spool, u.Managed, u.Archive, u.Subdirectories = path, path, true, c.Managed.Archive, c.subdirectories
	u.Nexthop, _ = routing.NewRules(routing.Rule{Match: regexp.MustCompile(""), Clusters: []fsm.ClusterName{cluster}}) // reserve has checked the name
	c.Uploaders = append(c.Uploaders, u)
}

func (c *derivation) addInbox(cluster fsm.ClusterName) {
	options := c.token.Options[string(cluster)]
	if i := slices.IndexFunc(c.Collectors, func(col Collector) bool { return col.Cluster == cluster }); i >= 0 {
		own := c.Collectors[i].options()
		c.OwnOptions = c.OwnOptions.Edited(OptionsByCluster{string(cluster): own}, c.token.Options)
		// The token does not record that an option was turned off, so any change of the rights may have been that.
		if !containsAll(own, options) || c.token.Revision > 0 && !containsAll(options, own) {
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
	col.Cluster, col.Spool, col.Managed, col.Subdirectories = cluster, path, true, c.subdirectories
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
		return message.Format("run %s", message.RunOnMember("sites set", message.Site(c.token.Holder)).With("--collect", message.Word(string(cluster)+",no-"+option)))
	}
	if name, found := UnknownOption(options); found {
		return "this version does not know the option " + quote(name), message.Format("upgrade bucket-relay at the site, or %s", turnOff(name))
	}
	if !slices.Contains(options, OptionProcessed) {
		return "", nil
	}
	existing := path // a new directory will be on the file system of its parent
	for existing != c.Managed.BaseDir && existing != filepath.Dir(existing) && !exists(existing) {
		existing = filepath.Dir(existing)
	}
	if inbox.CheckTags(existing) != nil {
		return "the option processed needs extended attributes, which are not available in " + path,
			message.Format("%s, or put that directory on a Linux file system that has them, such as ext4, XFS or btrfs", turnOff(OptionProcessed))
	}
	return "", nil
}

func containsAll(list, wanted []string) bool {
	return !slices.ContainsFunc(wanted, func(s string) bool { return !slices.Contains(list, s) })
}

// reserve returns the directory of a cluster and adds it to taken. If there is no usable directory, it
// records the right as unmet.
func (c *derivation) reserve(role string, cluster fsm.ClusterName) (path string, ok bool) {
	scope, parent := keyring.ScopeSend+string(cluster), OutDir
	if role == roleInbox {
		scope, parent = keyring.ScopeCollect+string(cluster), InDir
	}
	if c.Managed.BaseDir == "" {
		c.Unmet = append(c.Unmet, Unmet{Scope: scope})
		return "", false
	}
	// An identifier has no separator and no leading dot. Windows also reserves some names, and drops a final dot.
	if name := string(cluster); fsm.CheckIdent(name) != nil || !filepath.IsLocal(name) || os.PathSeparator != '/' && strings.HasSuffix(name, ".") {
		c.refuse(scope, fmt.Sprintf("%s is not a valid name for a directory", quote(name)), message.Of("use another cluster"))
		return "", false
	}
	path = filepath.Join(c.Managed.BaseDir, parent, string(cluster))
	u := locate(resolve(path))
	u.role, u.path, u.recursive = role, path, c.subdirectories
	if reason, remedy := c.unusable(u, c.taken); reason != "" {
		c.refuse(scope, reason, remedy)
		return "", false
	}
	c.taken = append(c.taken, u)
	return path, true
}

// unusable returns why a managed directory must not be opened, or "".
func (c Config) unusable(u directory, taken []directory) (reason string, remedy message.Text) {
	ownEntry := message.Format("at the site, give the cluster another directory with %s", message.Run("add").Mention())
	if info, err := os.Lstat(u.path); err == nil && !info.IsDir() { // a symbolic link could lead anywhere
		return u.path + " is a symbolic link or a file", message.Of("at the site, move it away")
	}
	for _, v := range taken {
		if reason, _ := collision(u, v); reason != "" {
			return reason, ownEntry
		}
		if reason, _ := collision(v, u); reason != "" {
			return reason, ownEntry
		}
		if v.role == roleDataDir && within(u, v) && !within(locate(resolve(c.Managed.BaseDir)), v) {
			return u.path + " is inside data_dir", ownEntry
		}
	}
	for _, file := range c.configFiles() {
		if within(locate(filepath.Dir(resolve(absolute("", file)))), u) {
			return fmt.Sprintf("%s contains the node's file %s", u.path, file), ownEntry
		}
	}
	var ps Problems
	if u.role == roleInbox {
		checkInboxFileSystem(&ps, u)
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
	ps.addText(c.at("managed.base_dir"), remedy, "cannot open an %s for cluster %s: %s", kind, cluster, reason)
	c.Unmet = append(slices.Clip(c.Unmet), Unmet{Scope: scope, Problem: ps[0]})
}

// CreateManaged creates the managed directories that the node has never opened. It returns the
// configuration without those that it could not create, which are added to Unmet. A directory that the
// node has opened before is not created again, because its file system may not be mounted yet.
func (c Config) CreateManaged() Config {
	if c.Managed.BaseDir == "" {
		return c
	}
	known := c.knownDirectories()
	failed := func(scope, path string) bool {
		if known[path] {
			return false
		}
		err := c.createManaged(path, known)
		if errors.Is(err, errBaseMissing) {
			c.refuse(scope, err.Error(), message.Of("at the site, mount or restore "+ShellWord(c.Managed.BaseDir)))
		} else if err != nil {
			c.refuse(scope, err.Error(), message.Format("at the site, let the node's user create directories in %s, as with %s",
				ShellWord(filepath.Dir(path)), message.Run("add").AsRoot().Mention()))
		}
		return err != nil
	}
	uploaders := slices.DeleteFunc(slices.Clone(c.Uploaders), func(u Uploader) bool {
		return u.Managed && failed(keyring.ScopeSend+filepath.Base(u.Spool), u.Spool)
	})
	collectors := slices.DeleteFunc(slices.Clone(c.Collectors), func(col Collector) bool {
		return col.Managed && failed(keyring.ScopeCollect+string(col.Cluster), col.Spool)
	})
	c.Uploaders, c.Collectors = uploaders, collectors
	return c
}

var errBaseMissing = errors.New("the base directory or its content is missing")

func (c Config) createManaged(path string, known map[string]bool) error {
	parent := filepath.Dir(path)
	if !exists(parent) {
		if c.hasLostParent(known) {
			return errBaseMissing
		}
		if err := makeShared(parent); errors.Is(err, fs.ErrNotExist) {
			return errBaseMissing
		} else if err != nil {
			return err
		}
	}
	return makeShared(path)
}

// hasLostParent reports whether out or in is missing although the node has used it. The base directory may then be
// an empty mount point.
func (c Config) hasLostParent(known map[string]bool) bool {
	for path := range known {
		if parent := filepath.Dir(path); filepath.Dir(parent) == c.Managed.BaseDir && !exists(parent) {
			return true
		}
	}
	return false
}

// makeShared durably creates a directory unless it exists. Its mode is 0755 whatever the umask, as with join.
// If the parent has a default ACL, as after grant, that decides instead, because a chmod would limit its users.
func makeShared(path string) error {
	if exists(path) {
		return nil
	}
	if err := safepath.Mkdir(path, 0o775); err != nil {
		return err
	}
	if !hasDefaultACL(path) {
		if err := safepath.Chmod(path, 0o755); err != nil {
			return err
		}
	}
	parent, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	if os.PathSeparator == '/' { // Windows cannot sync a directory
		err = parent.Sync()
	}
	return errors.Join(err, parent.Close())
}

// managedWarnings reports the managed directories that cannot be used, and the file's inboxes that are closed.
func (c Config) managedWarnings(ps *Problems) {
	for i, col := range c.source.listed {
		if !slices.Contains(c.Collectors, col) {
			permit := message.RunOnMember("sites set", message.Site(c.Name)).With("--collect", message.Cluster(col.Cluster))
			ps.addText(c.at(fmt.Sprintf("collectors[%d].cluster", i)), message.Format("to open it, run %s", adminCommand(permit)),
				"the inbox %s is closed, because this site has no right to collect for cluster %s", col.Spool, col.Cluster)
		}
	}
	for _, u := range c.Unmet {
		if u.Failed() {
			*ps = append(*ps, u.Problem)
		}
	}
}

// checkManagedAccess tests whether the calling thread could create the directory of a new cluster.
func (c Config) checkManagedAccess(ps *Problems, view serviceView, user, subject string) {
	if c.Managed.BaseDir == "" {
		return
	}
	for _, name := range []string{OutDir, InDir} {
		dir := filepath.Join(c.Managed.BaseDir, name)
		tested := dir
		if !exists(dir) {
			tested = c.Managed.BaseDir
		}
		if !view.checkOpened(ps, directory{role: "the directory", path: dir, resolved: resolve(dir), at: c.at("managed.base_dir")}) {
			continue
		}
		if err := view.checkWritable(tested); err != nil {
			add := message.Run("add").With("--config", message.Path(c.File)).AsRoot()
			ps.addText(c.at("managed.base_dir"), message.Format("give it to the user %s, as with %s", user, add.Mention()),
				"%s cannot create the directories of new clusters in %s: %v", subject, dir, cause(err))
			(*ps)[len(*ps)-1].Inaccessible = dir
		}
	}
}
