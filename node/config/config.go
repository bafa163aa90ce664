package config

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Default listen addresses. A member with a network key and a join address on another machine uses only their ports.
const (
	DefaultHTTP   = "127.0.0.1:10088" // the admin API
	DefaultRaft   = "127.0.0.1:10089" // raft peers
	DefaultGossip = "127.0.0.1:10090"
)

// Config is the complete configuration of a node. [Load] returns a valid Config with all defaults
// applied. Many goroutines read it concurrently, so it must not be modified afterwards.
//
// The tag "setting" of a field gives its name in the report of a reload, or is "-". A setting of the node
// needs a restart unless the tag has the option "reload". The option "inline" stands for the settings of a
// nested struct, and "stated" marks a field that only says whether the file has the setting before it. All settings of an
// [Uploader] or a [Collector] are reloadable.
type Config struct {
	// File is the path of the configuration file as it was given, or empty if there is none.
	File string `setting:"-"`
	// Name is the node's name. It must pass fsm.CheckIdent. The default is the host name, or "node"
	// if the host name is not a valid name.
	Name string `setting:"name"`
	// DataDir is the absolute path of the directory that holds the node's identity and state. It
	// need not exist yet. The default is $STATE_DIRECTORY, which systemd sets, or else
	// /var/lib/bucket-relay for root and ~/.local/state/bucket-relay for other users.
	DataDir string `setting:"data_dir"`
	// DefaultDir is the parent of the outboxes and inboxes that a command adds without a path, or empty. The node
	// does not use it.
	DefaultDir string `setting:"default_dir,reload"`
	// HTTP is the host:port of the admin API. Port 0 selects a free port, and an empty host listens
	// on every interface. The default is DefaultHTTP.
	HTTP string `setting:"http"`
	// Raft and Gossip have the same form as HTTP. Only a KindMember node listens on them.
	Raft   string `setting:"raft"`
	Gossip string `setting:"gossip"`
	// Advertise is the IP address or DNS name, without a port, that other nodes use to reach this
	// node. If it is empty, the listen address is used.
	Advertise string `setting:"advertise"`
	// HTTPNames are additional DNS names, without a port, that the admin API accepts, such as the
	// name of a load balancer. IP addresses, localhost and Advertise are always accepted.
	HTTPNames []string `setting:"http_names"`
	// SiteAddresses are the addresses at which sites can reach this member: host, host:port or https URL. The default
	// is the advertised address of the admin API. See [Config.SiteURLs].
	SiteAddresses []string `setting:"site_addresses,reload"`
	// Insecure admits every client without authentication, and allows such listeners on addresses other than
	// loopback. The default is false.
	Insecure bool `setting:"insecure,reload"`
	// Security configures authentication and TLS.
	Security Security `setting:",inline"`
	// Log configures the log and the file history.
	Log Log `setting:",inline"`
	// Network selects the node's network.
	Network Network `setting:"network"`
	// Uploaders are the outboxes, in the order of the file.
	Uploaders []Uploader `setting:"-"`
	// Collectors are the inboxes, in the order of the file.
	Collectors []Collector `setting:"-"`
	// Managed adds an outbox or inbox for each other cluster in a site's token. They follow the file's
	// entries in Uploaders and Collectors.
	Managed Managed `setting:"managed,reload"`
	// Unmet lists the rights in a site's token that have no outbox or inbox, sorted by scope.
	Unmet []Unmet `setting:"-"`
	// Overridden lists the clusters whose entry in the file differs from the options of the token.
	Overridden []string `setting:"-"`
	// OwnOptions has the inbox options that the entries in the file have and the token lacks.
	OwnOptions OptionsByCluster `setting:"-"`
	// Clusters lists the clusters of the clusters section, in the order of the file. The node
	// creates each of them, without collectors, if the network lacks it. Existing clusters are not
	// changed.
	Clusters []fsm.Cluster `setting:"clusters,reload"`
	// Notify lists the webhooks that are told about problems, in the order of the file.
	Notify []Webhook `setting:"notify,reload"`
	// SilentAfter is how long a site may be without contact, as at night, before that raises an alarm. It is the default
	// for the webhooks. See [Config.AllowedSilence].
	SilentAfter time.Duration `setting:"silent_after,reload"`
	// Expect lists the files that must arrive regularly, in the order of the file. Only a member has any.
	Expect []Expectation `setting:"expect,reload"`
	// Tests state where files with given names should be routed. RunTests checks them.
	Tests []RouteTest `setting:"tests,reload"`
	// Table is the content of the static file, with Index 1. Without a static file it is empty, and
	// the node gets the table from its network.
	Table fsm.Table `setting:"the static file,reload"`
	// Warnings are findings that do not prevent the node from starting, sorted by line.
	Warnings Problems `setting:"-"`

	source source
}

// source records where the values of a configuration came from.
type source struct {
	home      string // the home directory; may be empty
	system    message.System
	positions positions
	warnings  Problems               // about the way in which the file spells a value
	reload    func() (Config, error) // see Again
	faulty    []string               // the directories whose faults LoadForStart has tolerated
	probes    probes                 // nil unless the configuration comes from LoadForStart, or a disk hangs
	listed    []Collector            // the file's inboxes, if WithRights has left some out; otherwise nil
	central   map[string][]string    // the settings that WithRights has taken from the token, by the outbox's path
	draft     *Draft                 // replaces the file's content; usually nil
	derived   derived
}

// Log configures the log, which goes to standard error, and the file history.
type Log struct {
	Format string     `setting:"log_format"`       // "text" (default) or "json"
	Level  slog.Level `setting:"log_level,reload"` // the lowest level that is written; the default is info
	// HistoryBytes bounds the file history that 'trace' reads. 0 disables the history and deletes
	// the existing one. Other values must be at least minHistory. The default is 64 MB.
	HistoryBytes int64 `setting:"history_size"`
	// HistoryKeep is how long the history keeps an event, if HistoryBytes allows it. The default, 0,
	// means no limit. Other values must be at least minKeep.
	HistoryKeep time.Duration `setting:"history_keep"`
}

// defaultConfig returns a valid configuration without uploaders and collectors.
func defaultConfig(env func(string) string) Config {
	return Config{
		Name:    defaultName(),
		DataDir: DefaultDataDir(env, os.Geteuid()),
		HTTP:    DefaultHTTP,
		Raft:    DefaultRaft,
		Gossip:  DefaultGossip,
		Log:     Log{Format: "text", Level: slog.LevelInfo, HistoryBytes: 64e6},
		Network: defaultNetwork(),
		source:  source{home: homeDir(env)},
	}
}

func defaultName() string {
	host, err := os.Hostname()
	if err != nil || fsm.CheckIdent(host) != nil {
		return "node"
	}
	return host
}

// DefaultDataDir returns the default data directory: $STATE_DIRECTORY, which systemd sets, or else
// /var/lib/bucket-relay for root and ~/.local/state/bucket-relay for other users.
func DefaultDataDir(env func(string) string, uid int) string {
	if list := filepath.SplitList(env("STATE_DIRECTORY")); len(list) > 0 && list[0] != "" {
		return list[0]
	}
	if uid == 0 {
		return service.Paths().DataDir
	}
	return absolute("", filepath.Join(homeDir(env), ".local", "state", "bucket-relay"))
}

// DefaultDataDirOf is [DefaultDataDir] for a configuration file, which may belong to the service on Windows.
func DefaultDataDirOf(file string, env func(string) string) string {
	if IsWindowsService(file) {
		return service.Paths().DataDir
	}
	return DefaultDataDir(env, os.Geteuid())
}

// Files returns the files that the node reads at the start.
func (c Config) Files() []string {
	files := []string{c.File, c.Network.Static, c.Security.KeyFile, c.Security.TokenFile, c.Security.HTTPS.CertFile, c.Security.HTTPS.KeyFile}
	for _, w := range c.Notify {
		files = append(files, w.URLFile)
	}
	return slices.DeleteFunc(files, func(path string) bool { return path == "" })
}

// fileReader reads a configuration file into a Config, section by section. Relative paths are
// resolved against base.
type fileReader struct {
	*reader
	base string
	c    *Config
}

// read reads the whole document. Absent settings keep their current values.
func (f fileReader) read(doc ast.Node) {
	c := f.c
	f.mapping(doc, "",
		field{"name", f.text(&c.Name)},
		field{"data_dir", f.path(&c.DataDir)},
		field{"default_dir", f.path(&c.DefaultDir)},
		field{"http", f.text(&c.HTTP)},
		field{"raft", f.text(&c.Raft)},
		field{"gossip", f.text(&c.Gossip)},
		field{"advertise", f.text(&c.Advertise)},
		field{"http_names", f.texts(&c.HTTPNames)},
		field{"site_addresses", f.texts(&c.SiteAddresses)},
		field{"insecure", f.boolean(&c.Insecure)},
		field{"plain_from", f.prefixes(&c.Security.PlainFrom)},
		field{"https", f.https},
		field{"log_format", f.text(&c.Log.Format)},
		field{"log_level", f.logLevel(&c.Log.Level)},
		field{"history_size", f.size(&c.Log.HistoryBytes)},
		field{"history_keep", f.duration(&c.Log.HistoryKeep)},
		field{"network", f.network},
		field{"uploaders", f.uploaders},
		field{"collectors", f.collectors},
		field{"managed", f.managed},
		field{"clusters", f.clusters},
		field{"notify", f.notify},
		field{"silent_after", f.duration(&c.SilentAfter)},
		field{"expect", f.expect},
		field{"tests", f.tests},
	)
}

// minHistory is the smallest useful history size in bytes. It holds a few thousand events.
const minHistory = 1e6

// checkNode validates the top-level settings.
func (c Config) checkNode(ps *Problems) {
	k := c.checker(ps, "")
	k.identifier("name", c.Name)
	if c.DataDir == "" {
		k.problem("data_dir", "add data_dir: "+service.Paths().DataDir, "data_dir is missing")
	}
	for _, a := range []struct{ key, value, example string }{
		{"http", c.HTTP, DefaultHTTP}, {"raft", c.Raft, DefaultRaft}, {"gossip", c.Gossip, DefaultGossip},
	} {
		if _, _, err := splitAddress(a.value); err != nil {
			k.problem(a.key, "use an address such as "+a.example, "%s: %s: %v", a.key, quote(a.value), err)
		}
	}
	if c.Advertise != "" && (!isHost(c.Advertise) || isEveryInterface(c.Advertise)) {
		k.problem("advertise", "use an IP address or a DNS name, without a port", "advertise: %s is not an address that other nodes can connect to", quote(c.Advertise))
	}
	for i, name := range c.HTTPNames {
		if !isHost(name) {
			ps.add(c.At(fmt.Sprintf("http_names[%d]", i), "http_names"), "use a DNS name without a scheme or port, such as relay.example.com",
				"http_names: %s is not a valid host name", quote(name))
		}
	}
	c.checkSilentAfter(k)
	k.oneOf("log_format", c.Log.Format, "text", "json")
	if keep := c.Log.HistoryKeep; keep != 0 && keep < minKeep {
		k.problem("history_keep", "use at least 1h, such as 90d, or remove the setting to limit the history only by size", "history_keep %s is too short", keep)
	}
	if n := c.Log.HistoryBytes; n != 0 && n < minHistory {
		k.problem("history_size", "use at least 1MB, or 0 to turn the history off", "history_size is too small (%d bytes)", n)
	}
}

// Remedies that several checks share.
const (
	remedyIdent = "use 1-100 letters, digits, '.', '_', ':' or '-', starting with a letter or digit"
	remedyLevel = "use debug, info, warn or error"
)

// check validates the settings, individually and against each other. It inspects directories but
// changes nothing, apart from the temporary file of checkArchives.
func (c Config) check() Problems {
	ps := &Problems{}
	c.checkNode(ps)
	c.checkNetwork(ps)
	for i := range c.Uploaders {
		c.checkUploader(ps, i)
	}
	for i := range c.Collectors {
		c.checkCollector(ps, i)
	}
	c.checkWindows(ps)
	c.checkListeners(ps)
	c.checkSecurity(ps)
	c.checkManaged(ps)
	c.checkTests(ps)
	c.checkExpect(ps)
	c.checkDirectories(ps)
	c.checkArchives(ps)
	return *ps
}

// FindWarnings returns findings that are unusual but may be intended. The result can change over
// time, for example when a certificate expires.
func (c Config) FindWarnings() Problems {
	ps := &Problems{}
	if len(c.Uploaders) == 0 && len(c.Collectors) == 0 && c.Managed.BaseDir == "" {
		remedy := message.Format("add an outbox or inbox with %s", message.Run("add"))
		if c.File == "" {
			remedy = message.Of("list them in a configuration file, and start the node with --config")
		}
		ps.Add(Position{file: c.File}, remedy, "no outboxes or inboxes are configured")
	}
	c.pathWarnings(ps)
	c.networkWarnings(ps)
	c.tokenWarnings(ps)
	c.managedWarnings(ps)
	c.certificateWarnings(ps)
	c.webhookWarnings(ps)
	c.ruleWarnings(ps)
	c.patternWarnings(ps)
	c.sendWindowWarnings(ps)
	c.expectWarnings(ps)
	*ps = append(*ps, c.source.warnings...)
	return ps.Sorted(c.File)
}

// OptionWarnings returns the part of [Config.FindWarnings] that the options of a command line can cause.
func (c Config) OptionWarnings() (ps Problems) {
	c.ruleWarnings(&ps)
	c.patternWarnings(&ps)
	c.sendWindowWarnings(&ps)
	c.expectWarnings(&ps)
	return ps
}

// positions maps the path of each setting, such as "uploaders[0].spool", to its position.
type positions map[string]Position

// given reports whether a setting is present, even with an invalid value.
func (p positions) given(path string) bool {
	_, ok := p[path]
	return ok
}

// At returns the position of the first of the paths that is present, or else the file as a whole.
func (c Config) At(path ...string) Position {
	for _, p := range path {
		if at, ok := c.source.positions[p]; ok {
			return at
		}
	}
	return Position{file: c.File}
}

// checker validates the settings of one YAML mapping.
type checker struct {
	c    Config
	ps   *Problems
	path string // path of the mapping, such as "uploaders[0]"; empty for the top level
}

func (c Config) checker(ps *Problems, path string) checker { return checker{c, ps, path} }

func (k checker) given(key string) bool { return k.c.source.positions.given(join(k.path, key)) }

// problem records a problem with a setting, or with the mapping if key is empty.
func (k checker) problem(key, remedy, format string, args ...any) {
	k.ps.add(k.c.At(join(k.path, key), k.path), remedy, format, args...)
}

// contradiction is like problem for a setting that excludes another setting of the same entry.
func (k checker) contradiction(key, other, remedy, format string, args ...any) {
	k.problem(key, remedy, format, args...)
	k.ps.rewordForOptions(fmt.Sprintf("%s; give only one of the two, and remove an earlier setting with no-%s or no-%s", fmt.Sprintf(format, args...), key, other))
}

// missing records that a required setting is absent. It does nothing if the setting is present,
// because an invalid value has already been reported.
func (k checker) missing(key, remedy string) {
	if !k.given(key) {
		k.problem("", remedy, "%s is missing", key)
	}
}

// identifier records a problem if value is not a valid identifier.
func (k checker) identifier(key, value string) {
	if fsm.CheckIdent(value) != nil {
		k.problem(key, remedyIdent, "%s %s is not a valid name", key, quote(value))
	}
}

// oneOf records a problem if value is not one of the options.
func (k checker) oneOf(key, value string, options ...string) {
	if !slices.Contains(options, value) {
		n := len(options) - 1
		k.problem(key, "use "+strings.Join(options[:n], ", ")+" or "+options[n], "%s: unknown value %s", key, quote(value))
	}
}

// inRange records a problem if value is out of range.
func (k checker) inRange(key string, value, low, high int) {
	if value < low || value > high {
		k.problem(key, fmt.Sprintf("use a number from %d to %d", low, high), "%s %d is out of range", key, value)
	}
}

// Place describes the node to the code that renders remedies.
func (c Config) Place() message.Place {
	hasKey := c.Security.KeyFile != "" || c.Security.TokenFile != ""
	p := message.Place{Node: c.Name, Member: c.Kind() != KindClient, Service: hasKey && c.DataDir == service.Paths().DataDir}
	if c.File != "" {
		p.ConfigFile = absolute("", c.File)
	}
	p.IsDefaultConfig = p.Service && SamePath(p.ConfigFile, service.Paths().ConfigFile)
	return p
}
