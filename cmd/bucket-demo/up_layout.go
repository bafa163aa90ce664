package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"text/template"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-demo/manager"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// The demo's loopback ports. --shift is added to each. A node uses three consecutive ports, and
// each further node starts 100 higher.
const (
	portNode       = 10088 // HTTP, raft, gossip
	portGateway    = 10091
	portPage       = 10092
	portManager    = 10093
	portCollectors = 10100 // first port that is assigned to a collector
)

// services lists the demo's services in start order.
var services = []string{"archive", "visualize", "gateway", "sensor"}

// layout describes the directories, ports and binaries of one demo.
type layout struct {
	dir    string // contains data/, spool/, warehouse/, the configuration files and a lock file
	nodes  int
	shift  int // added to every port
	static bool
	relay  string // path of bucket-relay
	demo   string
}

func (l layout) port(n int) int               { return n + l.shift }
func (l layout) addr(port int) string         { return fmt.Sprintf("127.0.0.1:%d", l.port(port)) }
func (l layout) url(port int) string          { return "http://" + l.addr(port) }
func (l layout) nodeName(i int) string        { return fmt.Sprintf("n%d", i+1) }
func (l layout) nodePort(i int) int           { return portNode + 100*i }
func (l layout) config(i int) string          { return filepath.Join(l.dir, l.nodeName(i)+".yaml") }
func (l layout) dataDir(i int) string         { return filepath.Join(l.dir, "data", l.nodeName(i)) }
func (l layout) warehouse() string            { return filepath.Join(l.dir, "warehouse") }
func (l layout) share(i int, s string) string { return filepath.Join(l.dir, "spool", l.nodeName(i), s) }

// retainsFiles reports whether the inboxes can have `acknowledge: processed`. They cannot on macOS.
func (l layout) retainsFiles() bool { return config.SupportsProcessed(l.dir) }

// shared lists the directories below spool/NODE that a node shares with the services.
var shared = []string{"gateway/out", "visualize/in", "visualize/out", "archive/in"}

// nodeConfig is the configuration of one node. Every node serves every service, so each file has
// several possible routes.
var nodeConfig = template.Must(template.New("node").Parse(`# Demo node {{.Name}}. 'bucket-demo up' overwrites this file.
name: {{.Name}}
data_dir: {{printf "%q" .Data}}
http: {{.HTTP}}
{{- if .Insecure}}
insecure: true # this system cannot tell which user connects
{{- end}}
{{- if .Static}}
network: { static: {{printf "%q" .Static}} }
{{- else}}
raft: {{.Raft}}
gossip: {{.Gossip}}
network: { join: [{{.Join}}], bootstrap_expect: {{.Nodes}}, collector_port_start: {{.Collectors}} }
{{- end}}
uploaders:
  - { name: gateway, spool: {{printf "%q" .GatewayOut}}, settle: 1s, nexthop: [ { match: '', cluster: visualize } ] }
  - { name: visualize, spool: {{printf "%q" .VisualizeOut}}, settle: 1s, nexthop: [ { match: '', cluster: archive } ] }
collectors:
  - { id: visualize_{{.Name}}, cluster: visualize, address: 127.0.0.1, spool: {{printf "%q" .VisualizeIn}}, acknowledge: {{.Acknowledge}} }
  - { id: archive_{{.Name}}, cluster: archive, address: 127.0.0.1, spool: {{printf "%q" .ArchiveIn}}, acknowledge: {{.Acknowledge}} }
`))

// prepare creates the directories and writes the configuration files. The returned lock prevents a
// second demo with other ports from overwriting them.
func (l layout) prepare() (lock *os.File, err error) {
	if err := os.MkdirAll(l.warehouse(), 0o755); err != nil {
		return nil, err
	}
	if lock, err = lockDir(l.dir, "lock"); err != nil {
		return nil, err
	}
	if err := l.write(); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return lock, nil
}

func (l layout) write() error {
	for i := range l.nodes {
		if err := l.makeShares(i); err != nil {
			return err
		}
		if err := l.writeConfig(i); err != nil {
			return err
		}
	}
	if l.static {
		return os.WriteFile(l.staticFile(), l.staticTable(), 0o644)
	}
	return nil
}

// makeShares creates the directories that a node shares with the services. It removes a pause file that
// a killed demo has left behind.
func (l layout) makeShares(i int) error {
	for _, sub := range shared {
		if err := os.MkdirAll(l.share(i, sub), 0o755); err != nil {
			return err
		}
	}
	return os.RemoveAll((&relay{dir: l.share(i, "visualize")}).pauseFile())
}

func (l layout) staticFile() string { return filepath.Join(l.dir, "static.yaml") }

func (l layout) writeConfig(i int) error {
	var machine *dial.Machine // nil means the machine on which the process runs
	base := l.nodePort(i)
	values := map[string]any{
		"Name":         l.nodeName(i),
		"Data":         l.dataDir(i),
		"Nodes":        l.nodes,
		"HTTP":         l.addr(base),
		"Raft":         l.addr(base + 1),
		"Gossip":       l.addr(base + 2),
		"Join":         l.seeds(),
		"Collectors":   l.port(portCollectors),
		"Static":       "",
		"Insecure":     !machine.KnowsUsers(context.Background()),
		"Acknowledge":  config.AcknowledgePublished,
		"GatewayOut":   filepath.Join(l.share(i, "gateway"), "out"),
		"VisualizeOut": filepath.Join(l.share(i, "visualize"), "out"),
		"VisualizeIn":  filepath.Join(l.share(i, "visualize"), "in"),
		"ArchiveIn":    filepath.Join(l.share(i, "archive"), "in"),
	}
	if l.static {
		values["Static"] = l.staticFile()
	}
	if l.retainsFiles() {
		values["Acknowledge"] = config.AcknowledgeProcessed
	}
	var text bytes.Buffer
	if err := nodeConfig.Execute(&text, values); err != nil {
		return err
	}
	return os.WriteFile(l.config(i), text.Bytes(), 0o644)
}

// seeds returns the gossip addresses of all nodes.
func (l layout) seeds() string {
	var text bytes.Buffer
	for i := range l.nodes {
		if i > 0 {
			text.WriteString(", ")
		}
		text.WriteString(l.addr(l.nodePort(i) + 2))
	}
	return text.String()
}

// staticTable returns the table file of a static network.
func (l layout) staticTable() []byte {
	var text bytes.Buffer
	text.WriteString("# The demo's static table. 'bucket-demo up --static' overwrites this file.\nclusters:\n")
	for c, cluster := range []string{"visualize", "archive"} {
		fmt.Fprintf(&text, "  %s:\n    mode: one\n    failover_after: %s\n    collectors:\n", cluster, failoverAfter)
		for i := range l.nodes {
			fmt.Fprintf(&text, "      - { id: %s_%s, address: 127.0.0.1, port: %d }\n",
				cluster, l.nodeName(i), l.port(portCollectors)+l.nodes*c+i)
		}
	}
	return text.Bytes()
}

// specs returns the demo's processes in start order: first the nodes, then the services from the
// end of the chain to its beginning.
func (l layout) specs() []manager.Spec {
	var specs []manager.Spec
	for i := range l.nodes {
		specs = append(specs, manager.Spec{
			Name:    l.nodeName(i),
			Dir:     l.dir,
			Command: []string{l.relay, "start", "--config", l.config(i)},
		})
	}
	args := map[string][]string{
		"archive":   append([]string{"--warehouse", l.warehouse()}, l.relayFlags("archive")...),
		"visualize": append([]string{"--listen", l.addr(portPage)}, l.relayFlags("visualize")...),
		"gateway":   append([]string{"--listen", l.addr(portGateway)}, l.relayFlags("gateway")...),
		"sensor":    {"--gateway", l.url(portGateway) + "/report"},
	}
	for _, name := range services {
		specs = append(specs, manager.Spec{
			Name:    name,
			Dir:     l.dir,
			Command: append([]string{l.demo, name}, args[name]...),
		})
	}
	return specs
}

// relayFlags returns a service's --relay flags, one per node.
func (l layout) relayFlags(service string) []string {
	var flags []string
	for i := range l.nodes {
		flags = append(flags, "--relay", l.url(l.nodePort(i))+"="+l.share(i, service))
	}
	return flags
}
