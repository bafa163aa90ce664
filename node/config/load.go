package config

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Overrides holds the settings from flags. A nil field means that the flag was not given. A flag
// overrides its environment variable, which overrides the file.
type Overrides struct {
	Name            *string // --name, BUCKET_RELAY_NAME
	DataDir         *string // --data-dir, BUCKET_RELAY_DATA_DIR
	HTTP            *string // --http, BUCKET_RELAY_HTTP
	Raft            *string // --raft, BUCKET_RELAY_RAFT
	Gossip          *string // --gossip, BUCKET_RELAY_GOSSIP
	Advertise       *string // --advertise, BUCKET_RELAY_ADVERTISE
	Join            *string // --join, BUCKET_RELAY_JOIN; comma-separated
	BootstrapExpect *string // --bootstrap-expect, BUCKET_RELAY_BOOTSTRAP_EXPECT
	KeyFile         *string // --key-file, BUCKET_RELAY_KEY_FILE
	TokenFile       *string // --token-file, BUCKET_RELAY_TOKEN_FILE
	HTTPSCert       *string // --https-cert, BUCKET_RELAY_HTTPS_CERT
	HTTPSKey        *string // --https-key, BUCKET_RELAY_HTTPS_KEY
	LogFormat       *string // --log-format, BUCKET_RELAY_LOG_FORMAT
	LogLevel        *string // --log-level, BUCKET_RELAY_LOG_LEVEL
}

// setting is a value that may come from a flag or from the environment.
type setting struct {
	flag  string
	path  string // path of the setting in the file
	value any    // pointer to the field of Config
	given *string
}

func (c *Config) settings(o Overrides) []setting {
	return []setting{
		{flag: "--name", path: "name", value: &c.Name, given: o.Name},
		{flag: "--data-dir", path: "data_dir", value: &c.DataDir, given: o.DataDir},

		{flag: "--http", path: "http", value: &c.HTTP, given: o.HTTP},
		{flag: "--raft", path: "raft", value: &c.Raft, given: o.Raft},
		{flag: "--gossip", path: "gossip", value: &c.Gossip, given: o.Gossip},
		{flag: "--advertise", path: "advertise", value: &c.Advertise, given: o.Advertise},

		{flag: "--join", path: "network.join", value: &c.Network.Join, given: o.Join},
		{flag: "--bootstrap-expect", path: "network.bootstrap_expect", value: &c.Network.BootstrapExpect, given: o.BootstrapExpect},

		{flag: "--key-file", path: "network.key_file", value: &c.Security.KeyFile, given: o.KeyFile},
		{flag: "--token-file", path: "network.token_file", value: &c.Security.TokenFile, given: o.TokenFile},
		{flag: "--https-cert", path: "https.cert", value: &c.Security.HTTPS.CertFile, given: o.HTTPSCert},
		{flag: "--https-key", path: "https.key", value: &c.Security.HTTPS.KeyFile, given: o.HTTPSKey},

		{flag: "--log-format", path: "log_format", value: &c.Log.Format, given: o.LogFormat},
		{flag: "--log-level", path: "log_level", value: &c.Log.Level, given: o.LogLevel},
	}
}

// variable returns the name of the setting's environment variable.
func (s setting) variable() string {
	return "BUCKET_RELAY" + strings.ToUpper(strings.ReplaceAll(s.flag[1:], "-", "_"))
}

// isPath reports whether the setting names a file or directory.
func (s setting) isPath(c *Config) bool {
	https := &c.Security.HTTPS
	return slices.Contains([]any{&c.DataDir, &c.Security.KeyFile, &c.Security.TokenFile, &https.CertFile, &https.KeyFile}, s.value)
}

// override applies the environment and the flags.
func (c *Config) override(env func(string) string, flags Overrides) (ps Problems) {
	for _, s := range c.settings(flags) {
		at := Position{file: s.variable()}
		text := env(s.variable())
		if s.given != nil {
			at = Position{file: s.flag}
			text = *s.given
		}
		if text == "" {
			continue
		}
		// items of the file's list
		maps.DeleteFunc(c.source.positions, func(path string, _ Position) bool { return strings.HasPrefix(path, s.path+"[") })
		c.source.positions[s.path] = at
		switch to := s.value.(type) {
		case *string:
			*to = text
		case *[]string:
			*to = splitList(text)
		case *int:
			n, err := strconv.Atoi(text)
			if err != nil {
				ps.add(at, "use an integer", "%s is not an integer", quote(text))
				continue
			}
			*to = n
		case *slog.Level:
			level, err := parseLevel(text)
			if err != nil {
				ps.add(at, remedyLevel, "%v", err)
				continue
			}
			*to = level
		}
		if to, ok := s.value.(*string); ok && s.isPath(c) {
			path, err := c.path("", text)
			if err != nil {
				ps.add(at, remedyPath, "%v", err)
			}
			*to = path
		}
	}
	return ps
}

// Load builds the configuration of a node from the defaults, the file at path, the environment and
// the flags, in that order. If path is empty, Load uses the file that BUCKET_RELAY_CONFIG names, if
// any. A relative path in a file is resolved against that file's directory. An empty environment
// variable counts as unset. To derive the addresses of a member with a network key, Load may look up its join addresses.
//
// The error has type [Problems] and lists all problems. The Config is unusable after an error. Load
// reads files and inspects directories, but changes nothing, except that it tests an archive on a
// network or FUSE file system by creating and removing a hidden file. A reload calls [Config.Again]
// and applies the result of [InForce].
func Load(path string, env func(string) string, flags Overrides) (Config, error) {
	return load(path, env, flags, nil)
}

// Again reloads the configuration from the same file, flags and environment. See [Load].
func (c Config) Again() (Config, error) {
	if c.source.reload == nil {
		return Config{}, errors.New("the configuration did not come from a file")
	}
	return c.source.reload()
}

// load implements Load and LoadForStart. If tolerates is nil, every fault is an error.
func load(path string, env func(string) string, flags Overrides, tolerates tolerance) (Config, error) {
	return loadFrom(origin{system: message.ThisSystem}, path, env, flags, tolerates)
}

// origin holds the inputs of a load other than the file, the environment and the flags.
type origin struct {
	system   message.System // decides the limits and defaults
	machine  *dial.Machine  // locates the join addresses; nil is this machine
	draft    *Draft         // replaces the file's content; usually nil
	running  derived        // zero unless this is a reload
	isReload bool
}

// loadFrom is load with a chosen origin.
func loadFrom(from origin, path string, env func(string) string, flags Overrides, tolerates tolerance) (Config, error) {
	if path == "" {
		path = env("BUCKET_RELAY_CONFIG")
	}
	c := defaultConfig(env)
	if expanded, err := c.path("", path); err == nil && shellSyntax.MatchString(path) {
		path = expanded
	}
	c.File = path
	c.DataDir = DefaultDataDirOf(path, env)
	c.source.draft = from.draft
	c.source.system = from.system
	r := newReader(path)
	c.source.positions = r.positions
	if path != "" {
		c.readFile(r)
	}
	r.problems = append(r.problems, c.override(env, flags)...)
	c.completeJoin()
	c.defaultHeartbeat()
	c.completeCopies()
	for i, u := range c.Uploaders {
		c.Uploaders[i] = c.withDefaultArchive(u, fmt.Sprintf("uploaders[%d]", i))
	}
	r.problems = append(r.problems, c.loadKeys()...)
	c.deriveAddresses(from.machine, from.running)
	r.problems = append(r.problems, c.loadToken()...)
	r.problems = append(r.problems, c.loadCertificate()...)
	r.problems = append(r.problems, c.loadWebhooks()...)
	r.problems = append(r.problems, c.loadTable()...)
	r.problems = append(r.problems, c.loadExcludeFiles(from.isReload)...)
	if tolerates != nil {
		c.source.probes = c.probeDirectories(probeTimeout)
	} else if all := c.probeDirectories(strictProbeTimeout); slices.ContainsFunc(c.spoolPaths(), all.isHung) {
		c.source.probes = all
	}
	r.problems = c.deferFaults(append(r.problems, c.check()...), tolerates)
	if len(r.problems) > 0 {
		return Config{}, r.problems.Sorted(path)
	}
	c = c.WithRights(c.rights())
	c.source.warnings = r.warnings
	c.Warnings = c.FindWarnings()
	again := origin{system: message.ThisSystem, machine: from.machine, running: c.source.derived, isReload: true}
	c.source.reload = func() (Config, error) { return loadFrom(again, path, env, flags, tolerates) }
	return c, nil
}

// ReadLocation returns the settings http and data_dir, by which commands find a running node. The environment
// overrides the file. A result is empty if neither sets it. ReadLocation inspects no directory and ignores all errors,
// because commands must reach a node whose file is unreadable or is being edited.
func ReadLocation(file string, env func(string) string) (http, dataDir string) {
	c := readLeniently(file, env)
	return c.HTTP, c.DataDir
}

// ReadName is like ReadLocation for the setting name.
func ReadName(file string, env func(string) string) string { return readLeniently(file, env).Name }

func readLeniently(file string, env func(string) string) Config {
	r := newReader(file)
	c := Config{File: file, source: source{home: homeDir(env), positions: r.positions}}
	c.readFile(r)
	_ = c.override(env, Overrides{})
	return c
}

// HasNodeSettings reports whether the flags or the environment set anything but the log's format and level.
func (o Overrides) HasNodeSettings(env func(string) string) bool {
	return slices.ContainsFunc(new(Config).settings(o), func(s setting) bool {
		isSet := s.given != nil || env(s.variable()) != ""
		return isSet && !strings.HasPrefix(s.path, "log_")
	})
}

// readFile reads the configuration file.
func (c *Config) readFile(r *reader) {
	data, err := os.ReadFile(c.File)
	if c.source.draft != nil {
		data = []byte(c.source.draft.Text)
		err = nil
	}
	if err != nil {
		remedy := "pass the path of a readable file to --config"
		if errors.Is(err, fs.ErrPermission) {
			remedy = "run the command " + service.AsAdmin + ", or let this user read the file"
		}
		r.problems.add(Position{file: c.File}, remedy, "cannot be read: %v", Cause(err))
		return
	}
	if isJavaScript(c.File) {
		r.problems.Add(Position{file: c.File}, remedyImport(c.File), "is a JavaScript configuration of bucket-relay for Node.js")
		return
	}
	fileReader{reader: r, base: filepath.Dir(c.File), c: c}.read(r.document(data))
}

// Cause strips the path from a file error, because the problem already names the path.
func Cause(err error) error {
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		return pe.Err
	}
	return err
}

// isJavaScript reports whether a file is JavaScript, the configuration format of bucket-relay for
// Node.js.
func isJavaScript(path string) bool { return strings.EqualFold(filepath.Ext(path), ".js") }

// remedyImport returns a remedy with the command that imports a JavaScript configuration.
func remedyImport(path string) message.Text {
	return message.Format("convert it with %s", message.Run("import", message.Path(path)))
}

// loadTable reads the static file, if there is one, and completes the collectors from it.
func (c *Config) loadTable() (ps Problems) {
	if c.Network.Static != "" {
		c.Table, ps = loadStatic(c.Network.Static)
		if len(ps) > 0 {
			c.Table = fsm.Table{}
		}
	}
	c.completeCollectors()
	c.completeModes()
	// Report a problem with the whole static file at the line that names the file.
	for i, p := range ps {
		if p.Line == 0 {
			at := c.At("network.static")
			ps[i].File = at.file
			ps[i].Line = at.line
			ps[i].Col = at.col
			ps[i].Message = fmt.Sprintf("network.static: %s %s", p.File, p.Message)
		}
	}
	return ps
}

// probeTimeout is how long LoadForStart waits for the disks of the configured directories.
const probeTimeout = 5 * time.Second

// strictProbeTimeout is the same for Load. It lets a sleeping disk spin up, because Load then fails.
const strictProbeTimeout = 30 * time.Second

// A fault is a problem that comes from the state of an outbox, inbox or archive, not from the text of the
// configuration. A disk or any user of the directory can cause one, so it must not keep the node from starting.

// LoadForStart is like [Load], but tolerates the faults of directories, which [Config.CheckDirectory] then
// reports. [Config.Again] tolerates them too, except for a directory that the reload adds.
//
// The exception is a node that has never opened a directory and can use none. Its configuration is most likely wrong.
func LoadForStart(path string, env func(string) string, flags Overrides) (Config, error) {
	var first []string // the directories at the start
	started := false
	return load(path, env, flags, func(c Config, faulty []string) bool {
		known := c.OpenedDirs()
		if started {
			return !slices.ContainsFunc(faulty, func(dir string) bool { return !known[dir] && !slices.Contains(first, dir) })
		}
		first = c.spoolPaths()
		started = true
		return len(known) > 0 || slices.ContainsFunc(first, func(dir string) bool { return !slices.Contains(faulty, dir) })
	})
}

// tolerance reports whether a configuration is usable although the given directories have faults.
type tolerance func(c Config, faulty []string) bool

// deferFaults returns nil and records the faulty directories if all problems are tolerable faults. Otherwise it
// returns the problems.
func (c *Config) deferFaults(ps Problems, tolerates tolerance) Problems {
	var faulty []string
	for _, p := range ps {
		if p.stops == [2]string{} {
			return ps
		}
		faulty = append(faulty, p.stops[:]...)
	}
	faulty = slices.DeleteFunc(faulty, func(dir string) bool { return dir == "" })
	if tolerates == nil || !tolerates(*c, faulty) {
		return ps
	}
	c.source.faulty = faulty
	return nil
}

// CheckDirectory returns a *spool.RemedyError while a directory that had a fault at LoadForStart must not be
// opened.
func (c Config) CheckDirectory(path string) error {
	if !slices.Contains(c.source.faulty, path) {
		return nil
	}
	var ps Problems
	c.checkDirectories(&ps)
	c.checkArchives(&ps)
	c.checkExcludeFiles(&ps)
	for _, p := range ps {
		if slices.Contains(p.stops[:], path) {
			return &spool.RemedyError{Err: errors.New(p.Message), Remedy: p.RemedyText()}
		}
	}
	return nil
}

// markFaults marks the problems from the given index on as faults that stop one or two directories.
func (ps Problems) markFaults(from int, stops ...string) {
	for i := from; i < len(ps); i++ {
		copy(ps[i].stops[:], stops)
	}
}

// asWritten returns the directory as the configuration alone describes it, without symbolic links or mounts.
func (u Directory) asWritten() Directory {
	u.Resolved = u.Path
	u.ancestors = lexical(u.Path).ancestors
	return u
}

// stoppedByCollision returns the directories that a collision stops, or none if the configuration itself has
// the collision. A directory that the node has used continues if a symbolic link leads the other one to it.
func stoppedByCollision(u, v Directory, known map[string]bool) (stops []string) {
	if message, _ := collision(u.asWritten(), v.asWritten()); message != "" {
		return nil
	}
	for _, pair := range [][2]Directory{{u, v}, {v, u}} {
		one, other := pair[0], pair[1]
		continues := known[one.Path] && one.Resolved == one.Path && other.Resolved != other.Path && other.Role != RoleDataDir
		if one.Role != RoleDataDir && !continues {
			stops = append(stops, one.Path)
		}
	}
	return stops
}

// spoolPaths lists the outboxes, inboxes and archives without accessing them.
func (c Config) spoolPaths() []string {
	paths := []string{c.Managed.Archive}
	for _, u := range c.Uploaders {
		paths = append(paths, u.ListedSpool(), u.Copy, u.ListedArchive())
	}
	for _, col := range c.Collectors {
		paths = append(paths, col.Spool)
	}
	return slices.DeleteFunc(paths, func(path string) bool { return path == "" })
}

// probes has a channel for each directory, which is closed when its disk has responded.
type probes map[string]chan struct{}

// probeDirectories accesses all directories, and waits at most limit. A system call on a hung disk cannot
// be interrupted, so its goroutine stays until the disk responds.
func (c Config) probeDirectories(limit time.Duration) probes {
	all := probes{}
	for _, path := range c.spoolPaths() {
		done := make(chan struct{})
		all[path] = done
		go func() {
			defer close(done)
			_, _ = os.Stat(path)      // checkDirectories reports errors
			_, _ = disk.SpaceAt(path) // a network file system answers Stat from its cache
		}()
	}
	timeout := time.After(limit)
	for _, done := range all {
		select {
		case <-done:
		case <-timeout:
			return all
		}
	}
	return all
}

// HungDirs returns the directories whose disk has not responded since LoadForStart or [Draft.Load].
func (c Config) HungDirs() []string {
	return slices.DeleteFunc(c.spoolPaths(), func(path string) bool { return !c.source.probes.isHung(path) })
}

// HasFault reports whether the loader has tolerated a fault of a directory.
func (c Config) HasFault(dir string) bool { return slices.Contains(c.source.faulty, dir) }

// isHung reports whether the disk of a directory has not responded to its probe yet.
func (p probes) isHung(path string) bool {
	done, ok := p[path]
	select {
	case <-done:
		return false
	default:
		return ok
	}
}
