package importer

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/bucket-relay/bucket-relay/node/config"
)

// StaticFile is the name of the static network's file, relative to the generated configuration.
const StaticFile = "static.yaml"

// Result is the output of Import.
type Result struct {
	// Config is the YAML configuration. It is empty if the only input was a static network.
	Config []byte
	// Static is the content of StaticFile. It is empty without a static network.
	Static []byte
	// Notes are one-line messages about settings that were omitted, behave differently, or must be written
	// by hand.
	Notes []string
	// Placeholders is the number of values that must be written by hand. config.Load rejects each of them.
	Placeholders int
}

// Import converts configuration files of bucket-relay for Node.js to one YAML configuration. It
// executes the files with Node.js, including their side effects. Canceling ctx kills Node.js.
//
// Import fails if a file cannot be loaded within the time limit or is not a configuration, or if the
// files belong to different networks. The errors name the files.
func Import(ctx context.Context, files []string) (Result, error) {
	w := &writer{}
	var errs []error
	for _, file := range files {
		p, err := loadProgram(ctx, file)
		errs = append(errs, err)
		w.programs = append(w.programs, p)
	}
	if err := errors.Join(errs...); err != nil {
		return Result{}, err
	}
	if err := w.write(ctx); err != nil {
		return Result{}, err
	}
	return w.result, nil
}

// loadProgram runs one file, and checks that it is a legacy configuration.
func loadProgram(ctx context.Context, file string) (program, error) {
	p := program{File: file}
	if err := runProbe(ctx, request{File: file}, &p); err != nil {
		return p, err
	}
	if p.Kind == "" {
		return p, fmt.Errorf("%s is not a configuration of bucket-relay for Node.js: it does not export nexthop, spool, server or clusters", file)
	}
	return p, nil
}

// writer builds the Result.
type writer struct {
	programs []program
	text     strings.Builder
	tests    strings.Builder
	result   Result
}

// programsOf returns the programs of one kind.
func (w *writer) programsOf(kind string) []program {
	return slices.DeleteFunc(slices.Clone(w.programs), func(p program) bool { return p.Kind != kind })
}

func (w *writer) addNote(p program, format string, args ...any) {
	w.result.Notes = append(w.result.Notes, p.File+": "+fmt.Sprintf(format, args...))
}

func (w *writer) line(format string, args ...any) { fmt.Fprintf(&w.text, format+"\n", args...) }

// placeholder writes a value that config.Load rejects, quoting the reason.
func (w *writer) placeholder(p program, indent, key, reason string) {
	w.result.Placeholders++
	w.line("%s%s: %s", indent, key, quote(config.Untranslated+filepath.Base(p.File)+": "+reason))
	w.addNote(p, "%s is not translated: %s; replace its placeholder in the new configuration", key, reason)
}

func (w *writer) write(ctx context.Context) error {
	servers := w.programsOf("network")
	statics := w.programsOf("static")
	if len(servers)+len(statics) > 1 {
		both := append(servers, statics...)
		return fmt.Errorf("%s and %s define two networks, but a node can be in only one; import them separately", both[0].File, both[1].File)
	}
	w.noteOmissions()
	for _, p := range statics {
		w.result.Static = w.static(p)
		if len(w.programs) == 1 {
			return nil
		}
	}
	if err := w.network(servers, len(statics) > 0); err != nil {
		return err
	}
	if ups := w.programsOf("uploader"); len(ups) > 0 {
		w.line("uploaders:")
		for _, p := range ups {
			if err := w.uploader(ctx, p, len(ups) > 1); err != nil {
				return err
			}
		}
	}
	if collectors := w.programsOf("collector"); len(collectors) > 0 {
		w.line("collectors:")
		for _, p := range collectors {
			w.collector(p, statics)
		}
	}
	if w.tests.Len() > 0 {
		w.line("tests: # results of the JavaScript filter and nexthop functions")
		w.text.WriteString(w.tests.String())
	}
	w.result.Config = []byte(w.text.String())
	return nil
}

// knownSettings lists the settings that each legacy program reads. Those programs misspell
// heartbeat as "heatbeat".
var knownSettings = map[string][]string{
	"uploader":  {"spool", "max_conn", "cron_time", "filter", "nexthop", "log", "network.server", "network.heatbeat"},
	"collector": {"id", "address", "port", "spool", "log", "network.server", "network.cluster", "network.heatbeat"},
	"network":   {"server", "clusters"},
	"static":    {"clusters"},
}

// noteOmissions adds notes for settings without an equivalent, and for values that depend on this
// machine.
func (w *writer) noteOmissions() {
	var log []string
	for _, p := range w.programs {
		for _, key := range p.Keys {
			if !slices.Contains(knownSettings[p.Kind], key) {
				w.addNote(p, "%s is omitted: bucket-relay for Node.js ignores it in this kind of configuration", key)
			}
		}
		if slices.Contains(p.Keys, "log") {
			log = append(log, p.File)
		}
		if len(p.MachineInputs) > 0 {
			w.addNote(p, "the result depends on these values, which were read on this machine: %s", strings.Join(p.MachineInputs, ", "))
		}
		if p.Relative {
			w.addNote(p, "spool is a relative path and was resolved against the current directory: %s", p.Spool)
		}
	}
	if len(log) > 0 {
		w.addNote(program{File: strings.Join(log, ", ")}, "log is omitted: a node logs to standard error; see the settings log_format and log_level")
	}
}

// network writes the node's network settings and its listen address.
func (w *writer) network(servers []program, static bool) error {
	urls := map[string]string{}
	insecure := false
	for _, p := range w.programs {
		if server := strings.TrimRight(text(p.Network["server"]), "/"); server != "" {
			urls[server] = p.File
		}
		if p.Kind == "collector" && !config.IsLoopback(cmp.Or(text(p.Address), "localhost")) {
			insecure = true
		}
	}
	names := slices.Sorted(maps.Keys(urls))
	switch {
	case static:
		w.line("network: { static: %s }", StaticFile)
		if len(names) > 0 {
			w.addNote(program{File: urls[names[0]]}, "network.server is omitted: the static network replaces it")
		}
	case len(names) > 1:
		return fmt.Errorf("%s uses the network server %s, but %s uses %s; import them separately", urls[names[0]], names[0], urls[names[1]], names[1])
	case len(servers) == 1:
		return w.server(servers[0], names, insecure)
	case len(names) == 1:
		w.line("network: { servers: [%s]%s }", quote(names[0]), w.heartbeat())
		if u, err := url.Parse(names[0]); err == nil && config.IsLoopback(u.Hostname()) && strings.HasSuffix(config.DefaultHTTP, ":"+u.Port()) {
			w.line("http: 127.0.0.1:10188 # the network server uses port %s; pass this address to commands with --addr", u.Port())
		}
	}
	if insecure {
		w.line("insecure: true # accepts connections from other machines without a network key")
	}
	return nil
}

// server writes the settings of a node that replaces the legacy network server.
func (w *writer) server(p program, names []string, insecure bool) error {
	host := text(p.Server["address"])
	port := text(p.Server["port"])
	for _, name := range names {
		if u, err := url.Parse(name); err != nil || u.Port() != port {
			return fmt.Errorf("%s is a network server on port %s, but the other files use the server %s; import them separately", p.File, port, name)
		}
	}
	w.line("http: %s", quote(net.JoinHostPort(host, port)))
	if host != "" {
		w.addNote(p, "bucket-relay for Node.js ignores server.address and listens on all addresses; this node listens only on %s", host)
	}
	if insecure || !config.IsLoopback(host) {
		w.line("insecure: true # accepts connections from other machines without a network key")
	}
	if ports, ok := p.Clusters["port"].(map[string]any); ok && ports["start"] != nil {
		w.line("network: { collector_port_start: %s }", number(ports["start"]))
	}
	return nil
}

// heartbeat returns the heartbeat setting for the shortest of the programs' cron schedules, or "" if
// there is none.
func (w *writer) heartbeat() string {
	shortest := gap{}
	for _, p := range w.programs {
		spec := text(p.Network["heatbeat"])
		if spec == "" {
			continue
		}
		g, err := gaps(spec)
		if err != nil {
			w.addNote(p, "network.heatbeat %q is omitted: %v; the default heartbeat interval is 10s", spec, err)
		} else if shortest.shortest == 0 || g.shortest < shortest.shortest {
			shortest = g
		}
	}
	if shortest.shortest == 0 {
		return ""
	}
	return ", heartbeat: " + shortest.shortest.String()
}

func (w *writer) collector(p program, statics []program) {
	lead := "  - "
	put := func(key, value string) {
		if value != "" {
			w.line("%s%s: %s", lead, key, value)
			lead = "    "
		}
	}
	id := text(p.ID)
	address := text(p.Address)
	port := number(p.Port)
	cluster := text(p.Network["cluster"])
	for _, s := range statics {
		cluster = cmp.Or(clusterOf(s, id, address, port), cluster)
	}
	put("spool", quote(p.Spool))
	put("id", quote(id))
	if cluster == "" {
		w.placeholder(p, lead, "cluster", "the collector has no network.cluster")
	}
	put("cluster", quote(cluster))
	put("address", quote(address))
	put("port", port)
}

// text formats a JavaScript string or number. It returns "" for other types.
func text(v any) string {
	switch v := v.(type) {
	case string:
		return v
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64)
	}
	return ""
}

// number formats an integer for YAML. It quotes any other value, so that config.Load rejects it.
func number(v any) string {
	s := text(v)
	if _, err := strconv.Atoi(s); err != nil && s != "" {
		return quoteAlways(s)
	}
	return s
}

var plainWord = regexp.MustCompile(`^([/A-Za-z][\w./-]*|\d+\.\d+\.\d+\.\d+)$`)

// quote formats a string for YAML, without quotes if that is unambiguous.
func quote(s string) string {
	keywords := []string{"y", "n", "yes", "no", "on", "off", "true", "false", "null"}
	isPlain := plainWord.MatchString(s) && !slices.Contains(keywords, strings.ToLower(s))
	if s == "" || isPlain {
		return s
	}
	return quoteAlways(s)
}

func quoteAlways(s string) string {
	if strings.ContainsFunc(s, func(r rune) bool { return !strconv.IsPrint(r) }) {
		b, _ := json.Marshal(s) // cannot fail for a string, and JSON is valid YAML
		return string(b)
	}
	return "'" + strings.ReplaceAll(s, "'", "''") + "'"
}

// plainLines removes the characters from source code that cannot appear in a YAML comment.
func plainLines(code string) string {
	return strings.Map(func(r rune) rune {
		if r != '\n' && r != '\t' && !unicode.IsPrint(r) {
			return -1
		}
		return r
	}, code)
}

// static writes a static network.
func (w *writer) static(p program) []byte {
	var b strings.Builder
	b.WriteString("clusters:\n")
	for _, name := range slices.Sorted(maps.Keys(p.Clusters)) {
		fmt.Fprintf(&b, "  %s:\n", quote(name))
		for _, c := range entries(p, name) {
			address := text(c["address"])
			port := number(c["port"])
			id := cmp.Or(text(c["id"]), name+"-"+address+"-"+port) // the id is optional in a legacy static network
			fmt.Fprintf(&b, "    - { id: %s, address: %s, port: %s }\n", quote(id), quote(address), port)
			for _, key := range slices.Sorted(maps.Keys(c)) {
				if !slices.Contains([]string{"id", "address", "port"}, key) {
					w.addNote(p, "%s of a collector of cluster %s is omitted: bucket-relay for Node.js ignores it in a static network", key, name)
				}
			}
		}
	}
	return []byte(b.String())
}

// entries returns the collectors of a cluster in a static network.
func entries(p program, cluster string) []map[string]any {
	list, _ := p.Clusters[cluster].([]any)
	var out []map[string]any
	for _, item := range list {
		if c, ok := item.(map[string]any); ok {
			out = append(out, c)
		}
	}
	return out
}

// clusterOf returns the cluster of a collector in a static network, or "" if there is none.
func clusterOf(p program, id, address, port string) string {
	for _, name := range slices.Sorted(maps.Keys(p.Clusters)) {
		for _, c := range entries(p, name) {
			hasID := id != "" && text(c["id"]) == id
			hasAddress := text(c["address"]) == address && text(c["port"]) == port
			if hasID || hasAddress {
				return name
			}
		}
	}
	return ""
}
