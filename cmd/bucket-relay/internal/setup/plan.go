package setup

import (
	"cmp"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/edit"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Plan is an invitation together with the choices that belong to this machine.
type Plan struct {
	Invitation
	ConfigFile string       // absolute path; the token or network key is stored beside it
	Dir        string       // absolute path of the directory that holds the default outboxes and inboxes
	Archive    string       // absolute path of the archive of all outboxes, or empty to delete delivered files
	DropIn     string       // path of the systemd drop-in to maintain, or empty if the node is not the service
	DataDir    string       // absolute path, or empty for the default
	Owner      *userdb.User // the node's user; nil is the caller

	CopyDirs []Spool  // the directories that the node only reads
	Skipped  []string // the paths among them whose existing files are not sent

	Local LocalOptions
	Off   config.OptionsByCluster // the inbox options that this machine turns off
	// IsDirChosen makes the configuration record Dir, for later additions.
	IsDirChosen bool

	// HTTP, Raft and Gossip are listen addresses. An empty one means the default port: on every
	// interface for a member, and on loopback for a site.
	HTTP, Raft, Gossip string
	// Advertise is the address at which other nodes reach this one. A site with a tunnel has none.
	Advertise string
	Tunnel    bool   // only for a site
	Proxy     string // only for a site; a URL or "env"

	Management Management // only for a site

	Expect int               // the setting network.bootstrap_expect, or 0
	Modes  map[string]string // of the clusters that the node creates unless they exist
	// IsKeyNew reports that the command has created the network key, and not read it from a file or an invitation.
	IsKeyNew bool

	// FormsOnce is set for the first member, which gets network.bootstrap_once, and a permit with each new network key.
	FormsOnce bool
	Starts    bool // the command itself starts the node

	Existing Policy
	// NewIdentity replaces the identities on the machine even if they have the planned name. It needs the policy Replace.
	NewIdentity bool
	// IsUserChosen makes the drop-in name even the default user.
	IsUserChosen bool
	// ReadAll is the option --read-all, or nil if it is not given. No invitation has it.
	ReadAll *bool

	byDefault subdirectoryDefault
}

// Policy says what Apply does with a file that exists and has other content.
type Policy int

// The policies.
const (
	// Refuse makes Apply fail with ErrExists.
	Refuse Policy = iota
	// Replace replaces the file and keeps a backup.
	Replace
	// Renew replaces the token of a site, and keeps the configuration.
	Renew
)

// Spool is an outbox or inbox of the new node.
type Spool struct {
	Cluster string `json:"cluster"`
	Path    string `json:"path"`
}

// Outboxes returns the outboxes, at least one for each cluster that the node sends to.
func (p Plan) Outboxes() []Spool { return p.spools("out", p.Send, p.SendDirs) }

// Inboxes returns the inboxes, at least one for each cluster that the node collects for.
func (p Plan) Inboxes() []Spool { return p.spools("in", p.Collect, p.CollectDirs) }

// InboxOptions returns the options that the inboxes get on this machine.
func (p Plan) InboxOptions() config.OptionsByCluster { return p.AllOptions().Edited(nil, p.Off) }

func (p Plan) spools(kind string, clusters []string, named []Spool) []Spool {
	all := []Spool{}
	for _, cluster := range clusters {
		dirs := slices.DeleteFunc(slices.Clone(named), func(s Spool) bool { return s.Cluster != cluster })
		if len(dirs) == 0 {
			dirs = []Spool{{cluster, filepath.Join(p.Dir, kind, cluster)}}
		}
		all = append(all, dirs...)
	}
	return all
}

// defaultLocalAddress is where commands look for the node of their machine.
const defaultLocalAddress = "127.0.0.1:10088"

// LocalAddress returns the address at which commands on this machine reach a node with the setting http.
func LocalAddress(http string) string {
	host, port, err := net.SplitHostPort(http)
	switch {
	case err != nil:
		return defaultLocalAddress
	case host == "" || net.ParseIP(host).IsUnspecified():
		return "127.0.0.1:" + port
	}
	return http
}

// secret returns the path and the content of the file with the token or the network key.
func (p Plan) secret() (path, text string) {
	if p.IsMember() {
		return filepath.Join(filepath.Dir(p.ConfigFile), "network.key"), strings.TrimSpace(p.Keys) + "\n"
	}
	return filepath.Join(filepath.Dir(p.ConfigFile), "token"), p.Token + "\n"
}

// configuration returns the text of the configuration file.
func (p Plan) configuration() string {
	var y document
	y.line("# All settings: " + message.BySystem("/usr/share/doc/bucket-relay/manual/reference/configuration.md", "configuration.md in the manual"))
	y.setting("name", p.Name)
	y.setting("data_dir", p.DataDir)
	if p.IsDirChosen && p.Management != Managed {
		y.setting("default_dir", p.Dir)
	}
	y.setting("advertise", p.Advertise)
	if p.IsMember() {
		p.writeMember(&y)
	} else {
		p.writeSite(&y)
	}
	p.writeModes(&y)
	p.Alarms.write(&y)
	p.writeManaged(&y)
	for i, s := range p.listedOutboxes() {
		y.entry(uploaders, i, withOptions(outboxEntry(s, p.Archive, p.Subdirectories), config.OutboxSchema(), p.Local.Send.of(s)))
	}
	for i, s := range p.CopyDirs {
		y.entry(uploaders, len(p.listedOutboxes())+i, p.copyEntry(s))
	}
	for i, s := range p.listedInboxes() {
		var options []edit.Setting
		for _, option := range config.InboxOptions() {
			name, value, _ := strings.Cut(option.Setting, ": ")
			if slices.Contains(p.InboxOptions()[s.Cluster], option.Name) {
				options = append(options, setting(name, value))
			} else if option.IsDefaultWithEach() && slices.Contains(p.Off[s.Cluster], option.Name) {
				options = append(options, setting(name, option.Off))
			}
		}
		if p.getsSubdirectories(p.Local.Collect, s) {
			options = append(options, setting("subdirectories", "true"))
		}
		y.entry(collectors, i, withOptions(inboxEntry(s, p.collectorAddress(), options), config.InboxSchema(), p.Local.Collect.of(s)))
	}
	return y.String()
}

func (p Plan) memberListeners() (http, raft, gossip string) {
	return cmp.Or(p.HTTP, ":10088"), cmp.Or(p.Raft, ":10089"), cmp.Or(p.Gossip, ":10090")
}

func (p Plan) writeMember(y *document) {
	keyFile, _ := p.secret()
	http, raft, gossip := p.memberListeners()
	y.setting("http", http)
	y.setting("raft", raft)
	y.setting("gossip", gossip)
	y.line("network:")
	if p.Expect != 0 {
		y.line("  bootstrap_expect: " + strconv.Itoa(p.Expect))
	}
	y.list("  join", p.Seeds)
	y.setting("  key_file", keyFile)
	if p.FormsOnce {
		y.line("  bootstrap_once: true")
	}
}

func (p Plan) writeModes(y *document) {
	if len(p.Modes) > 0 {
		y.line("clusters:")
	}
	for _, cluster := range slices.Sorted(maps.Keys(p.Modes)) {
		y.line("  " + scalar(cluster) + ": { mode: " + p.Modes[cluster] + " }")
	}
}

func (p Plan) writeSite(y *document) {
	tokenFile, _ := p.secret()
	y.setting("http", p.HTTP)
	y.line("network:")
	y.list("  servers", p.Servers)
	y.setting("  token_file", tokenFile)
	if p.Tunnel {
		y.line("  tunnel: true")
	}
	y.setting("  proxy", p.Proxy)
}

// collectorAddress returns the listen address of the collectors, or "" behind a tunnel. A member's
// collectors listen on the same interface as its admin API.
func (p Plan) collectorAddress() string {
	if p.Tunnel {
		return ""
	}
	if host, _, err := net.SplitHostPort(p.HTTP); err == nil && host != "" && p.IsMember() {
		return host
	}
	if ip := net.ParseIP(p.Advertise); ip.IsLoopback() {
		return p.Advertise
	}
	return "0.0.0.0"
}

// document builds YAML text. Its methods omit a setting without a value.
type document struct{ strings.Builder }

func (d *document) line(text string) { d.WriteString(text + "\n") }

func (d *document) setting(name, value string) {
	if value != "" {
		d.line(name + ": " + scalar(value))
	}
}

// entry writes the entry with an index of a list.
func (d *document) entry(list string, index int, settings []edit.Setting) {
	if index == 0 {
		d.line(list + ":")
	}
	d.line("  - " + settings[0].String())
	for _, s := range settings[1:] {
		d.line("    " + s.String())
	}
}

func (d *document) list(name string, values []string) {
	quoted := make([]string, len(values))
	for i, v := range values {
		quoted[i] = scalar(v)
	}
	if len(values) > 0 {
		d.line(name + ": [" + strings.Join(quoted, ", ") + "]")
	}
}

func scalar(s string) string { return edit.Scalar(s) }

// Management says whether a site derives outboxes and inboxes from its token. See [config.Managed].
type Management int

// The kinds of management.
const (
	// Unmanaged lists every directory in the configuration.
	Unmanaged Management = iota
	// Managed names the base directory, and lists only the directories that the node would not derive.
	Managed
	// OptedOut lists every directory, and records that the site wants no others.
	OptedOut
)

// UsesDir reports whether an outbox or inbox has its default place below Dir.
func (p Plan) UsesDir() bool {
	return len(p.Outboxes())+len(p.Inboxes()) > len(p.SendDirs)+len(p.CollectDirs)
}

// ManagedParents returns the directories in which the node creates outboxes and inboxes, if it does.
func (p Plan) ManagedParents() []string {
	if p.Management != Managed {
		return nil
	}
	return config.Managed{BaseDir: p.Dir}.Parents()
}

// listedOutboxes returns the outboxes that need an entry in the configuration. An entry wins over the
// centre's later changes, so there are as few as possible.
func (p Plan) listedOutboxes() []Spool {
	return slices.DeleteFunc(p.Outboxes(), func(s Spool) bool {
		hasEntry := slices.ContainsFunc(p.CopyDirs, func(copied Spool) bool { return copied.Cluster == s.Cluster })
		return !hasEntry && !p.Local.Send.needsEntry(s, p.Subdirectories) && p.isDerived(s, keyring.ScopeSend, p.SendDirs)
	})
}

// listedInboxes is listedOutboxes for the inboxes. An inbox also needs an entry for an option that the token lacks.
func (p Plan) listedInboxes() []Spool {
	return slices.DeleteFunc(p.Inboxes(), func(s Spool) bool {
		inToken := p.rights().Options[s.Cluster]
		turnsOff := slices.ContainsFunc(p.Off[s.Cluster], func(option string) bool { return slices.Contains(inToken, option) })
		declinesDefault := config.RetainOption(p.Off[s.Cluster]) != ""
		if turnsOff || declinesDefault || p.Local.Collect.needsEntry(s, p.Subdirectories || p.byDefault.isForManaged) {
			return false
		}
		return p.isDerived(s, keyring.ScopeCollect, p.CollectDirs) &&
			!slices.ContainsFunc(p.Options[s.Cluster], func(option string) bool { return !slices.Contains(inToken, option) })
	})
}

// isDerived reports whether the node would open a directory without an entry.
func (p Plan) isDerived(s Spool, scope string, named []Spool) bool {
	if info, err := os.Lstat(s.Path); err == nil && info.Mode()&fs.ModeSymlink != 0 {
		return false
	}
	return p.Management == Managed && !slices.Contains(named, s) && slices.Contains(p.rights().Scopes, scope+s.Cluster)
}

func (p Plan) writeManaged(y *document) {
	switch p.Management {
	case OptedOut:
		y.line("managed: false")
	case Managed:
		y.line("# Each cluster that this site may use gets the outbox out/CLUSTER or the inbox in/CLUSTER in base_dir,")
		y.line("# unless it has an entry under uploaders or collectors.")
		y.line("managed:")
		y.setting("  base_dir", p.Dir)
		y.setting("  archive", p.Archive)
		if p.Subdirectories && !p.rights().Subdirectories {
			y.line("  subdirectories: true")
		} else if p.byDefault.isForManaged && !p.rights().Subdirectories {
			y.setting("  subdirectories", config.OnlyInboxes)
		}
	}
}
