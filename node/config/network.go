package config

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// Network selects the node's network; see [Config.Kind]. By default the node forms a single-node
// network that other nodes can join.
type Network struct {
	// Join lists the gossip addresses of seeds as host:port, and may include this node. Names are
	// resolved again for every attempt. If Join is set without BootstrapExpect, the node waits to
	// be added and never bootstraps a network.
	Join []string
	// BootstrapExpect is the number of nodes that bootstrap a new network together, 1–99. All of
	// them must use the same number. The default, 0, means unset. A node that already belongs to a
	// network ignores it.
	BootstrapExpect int
	// BootstrapOnce lets a member form a network only while its data directory has the permit that init has
	// put there. Without the permit, it waits to be added. The default is false.
	BootstrapOnce bool
	// Servers lists the URLs of the members that a client node follows: http://host:port, or
	// https://host:port if the node has a token.
	Servers []string
	// FixedServers keeps a site from using the addresses that the members announce. The default is false.
	FixedServers bool
	// Heartbeat is the interval at which a client repeats its registrations, at least 1s. A
	// collector that misses three heartbeats is absent. The default is 10s, or
	// tokenHeartbeat with a token.
	Heartbeat time.Duration
	// Tunnel makes a client node with a token send and receive through the HTTP ports of its servers.
	// Its collectors then open no port. The default is false.
	Tunnel bool
	// RemoteAdmin lets members change the node through its tunnel. By default they can only query it, and
	// move or drop the queues whose collectors have left the table.
	RemoteAdmin bool
	// Proxy is the URL of an HTTP proxy for all connections of a client node, "env" for the proxy in
	// HTTPS_PROXY, or empty. The URL may contain a password.
	Proxy Secret
	// Static is the absolute path of a file that lists all clusters and collectors, or empty. A
	// node with a static file uses neither raft, gossip nor servers.
	Static string
	// PortStart is the first port that the network assigns to collectors without a configured port,
	// 1–65535. The default is fsm.DefaultPortStart.
	PortStart int
	// RaftMultiplier scales raft's timeouts, 1–10. A higher value tolerates slower disks and links,
	// but detects a dead leader later. The default is 1.
	RaftMultiplier int
	// MaxVoters is the maximum number of voters, an odd number from 1 to 9. The other members are
	// nonvoters or follow the table over HTTP. The default is 5.
	MaxVoters int
	// DeadAfter is how long a node may be dead before the network removes it, or raises an
	// alarm if the removal would cost an inbox or failure tolerance. At least 1m; the default is 72h.
	DeadAfter time.Duration
}

func defaultNetwork() Network {
	return Network{
		Heartbeat:      10 * time.Second,
		PortStart:      fsm.DefaultPortStart,
		RaftMultiplier: 1,
		MaxVoters:      5,
		DeadAfter:      72 * time.Hour,
	}
}

func (f fileReader) network(n ast.Node, path string) {
	net := &f.c.Network
	f.mapping(n, path,
		field{"join", f.texts(&net.Join)},
		field{"key_file", f.path(&f.c.Security.KeyFile)},
		field{"token_file", f.path(&f.c.Security.TokenFile)},
		field{"bootstrap_expect", f.integer(&net.BootstrapExpect)},
		field{"bootstrap_once", f.boolean(&net.BootstrapOnce)},
		field{"servers", f.texts(&net.Servers)},
		field{"fixed_servers", f.boolean(&net.FixedServers)},
		field{"heartbeat", f.duration(&net.Heartbeat)},
		field{"tunnel", f.boolean(&net.Tunnel)},
		field{"remote_admin", f.boolean(&net.RemoteAdmin)},
		field{"proxy", f.text((*string)(&net.Proxy))},
		field{"static", f.path(&net.Static)},
		field{"collector_port_start", f.integer(&net.PortStart)},
		field{"raft_multiplier", f.integer(&net.RaftMultiplier)},
		field{"max_voters", f.integer(&net.MaxVoters)},
		field{"dead_after", f.duration(&net.DeadAfter)},
	)
}

// tokenHeartbeat is the default heartbeat of a client node with a token. Such a node is often at a
// remote site, and with this interval it stays below 1 MB a day while it is idle.
const tokenHeartbeat = time.Minute

// defaultHeartbeat sets the heartbeat of a node with a token, unless the file sets one.
func (c *Config) defaultHeartbeat() {
	if _, set := c.source.positions["network.heartbeat"]; !set && c.Security.TokenFile != "" {
		c.Network.Heartbeat = tokenHeartbeat
	}
}

// NetworkKind is the way a node takes part in a network.
type NetworkKind string

// Each node has exactly one of these kinds.
const (
	// KindStatic reads the table from a file that lists all clusters.
	KindStatic NetworkKind = "static"
	// KindClient follows the members that network.servers names, over HTTP.
	KindClient NetworkKind = "client"
	// KindMember runs raft and gossip, even as the only node of its network.
	KindMember NetworkKind = "member"
)

// Kind returns the node's kind, which follows from the network section. The default is KindMember.
func (c Config) Kind() NetworkKind {
	switch {
	case c.Network.Static != "":
		return KindStatic
	case len(c.Network.Servers) > 0:
		return KindClient
	}
	return KindMember
}

const (
	// maxMemberName bounds the name of a member, in bytes, because every gossip packet about the
	// node carries the name.
	maxMemberName = 64
	// maxExpect is the largest bootstrap_expect. It does not limit how many nodes join later.
	maxExpect = 99
)

// checkNetwork validates the network section and the addresses that the node announces.
func (c Config) checkNetwork(ps *Problems) {
	n := c.Network
	k := c.checker(ps, "network")
	if n.Heartbeat < time.Second {
		k.problem("heartbeat", "use at least 1s", "heartbeat %s is too short", n.Heartbeat)
	}
	if n.DeadAfter < time.Minute {
		k.problem("dead_after", "use at least 1m, so that a node is not removed while it restarts", "dead_after %s is too short", n.DeadAfter)
	}
	k.inRange("collector_port_start", n.PortStart, 1, 65535)
	k.inRange("raft_multiplier", n.RaftMultiplier, 1, 10)
	if n.MaxVoters < 1 || n.MaxVoters > 9 || n.MaxVoters%2 == 0 {
		k.problem("max_voters", "use 1, 3, 5, 7 or 9; an even number tolerates no more failures than the next lower odd number",
			"max_voters cannot be %d", n.MaxVoters)
	}
	k.inRange("bootstrap_expect", n.BootstrapExpect, 0, maxExpect)
	c.checkKind(k)
	c.checkTunnel(k)
	if c.Kind() == KindStatic && len(c.Clusters) > 0 {
		ps.add(c.At("clusters"), "define the clusters and their modes in "+n.Static, "clusters cannot be combined with network.static")
	}
	c.checkJoin(ps)
	c.checkServers(ps)
	c.checkSiteAddresses(ps)
	if c.Kind() == KindMember && len(c.Name) > maxMemberName {
		ps.add(c.At("name"), fmt.Sprintf("use at most %d bytes", maxMemberName), "name is too long for gossip (%d bytes)", len(c.Name))
	}
	c.checkReachable(ps)
}

// checkKind rejects settings that belong to different network kinds.
func (c Config) checkKind(k checker) {
	n := c.Network
	keys := []struct {
		name string
		set  bool
	}{
		{"static", n.Static != ""}, {"servers", len(n.Servers) > 0},
		{"join", len(n.Join) > 0}, {"bootstrap_expect", n.BootstrapExpect != 0}, {"bootstrap_once", n.BootstrapOnce},
	}
	for i, first := range keys[:2] {
		if !first.set {
			continue
		}
		for _, other := range keys[i+1:] {
			if other.set {
				k.problem(other.name, "remove one of the two", "network.%s cannot be combined with network.%s", other.name, first.name)
			}
		}
		return
	}
}

// checkJoin validates the seed addresses and their consistency with bootstrap_expect.
func (c Config) checkJoin(ps *Problems) {
	for i, address := range c.Network.Join {
		at := c.At(fmt.Sprintf("network.join[%d]", i), "network.join")
		host, port, err := splitAddress(address)
		switch {
		case err != nil:
			ps.add(at, "use the gossip address of a member, such as n1:10090", "join: %s: %v", quote(address), err)
		case port == 0 || isEveryInterface(host):
			ps.add(at, "use the gossip address of a member, such as n1:10090", "join: %s needs a specific host and a port other than 0", quote(address))
		case c.Network.BootstrapExpect == 1 && !c.isSelf(host, port):
			ps.add(at, "remove bootstrap_expect to join that node's network, or remove join to run alone; to form a new network together, set bootstrap_expect to the number of nodes on each of them",
				"bootstrap_expect is 1, which forms a single-node network, but join lists another node, %s", quote(address))
		}
	}
}

// checkServers validates the URLs of the members that a client follows.
func (c Config) checkServers(ps *Problems) {
	scheme := "http"
	if c.Security.TokenFile != "" {
		scheme = "https"
	}
	remedy := "use the URL of a member's admin API, such as " + scheme + "://n1:10088"
	for i, server := range c.Network.Servers {
		at := c.At(fmt.Sprintf("network.servers[%d]", i), "network.servers")
		u, err := url.Parse(server)
		var problem, correction string
		if err == nil {
			problem, correction = c.checkScheme(u.Scheme, server)
		}
		switch {
		case err != nil:
			ps.add(at, remedy, "servers: %s is not a valid URL", quote(server))
		case problem != "":
			ps.add(at, correction, "%s", problem)
		case (u.Scheme != "http" && u.Scheme != "https") || u.Host == "":
			ps.add(at, remedy, "servers: %s does not start with http:// or https:// and a host", quote(server))
		case u.User != nil || u.RawQuery != "" || u.Fragment != "" || strings.Trim(u.Path, "/") != "":
			ps.add(at, remedy, "servers: %s must not contain a user, path, query or fragment", quote(server))
		case !isHost(u.Hostname()) || !isPort(u.Port()):
			ps.add(at, remedy, "servers: %s has an invalid host or port", quote(server))
		}
	}
}

// isPort reports whether a URL's port is empty or 1–65535.
func isPort(text string) bool {
	if text == "" {
		return true
	}
	_, port, err := splitAddress(":" + text)
	return err == nil && port > 0
}

// isSelf reports whether a gossip address is this node's own. It does not resolve names.
func (c Config) isSelf(host string, port int) bool {
	own, ownPort, err := splitAddress(c.Gossip)
	if err != nil || port != ownPort {
		return false
	}
	machine, _ := os.Hostname()
	for _, name := range []string{own, c.Advertise, c.Name, machine} {
		if name != "" && strings.EqualFold(host, name) {
			return true
		}
	}
	if isEveryInterface(own) {
		return IsLoopback(host)
	}
	return matchesAsLocalhost(host, own)
}

// seedHosts returns the hosts of the seeds other than this node.
func (c Config) seedHosts() (hosts []string) {
	for _, address := range c.Network.Join {
		if host, port, err := splitAddress(address); err == nil && !c.isSelf(host, port) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// hasPeers reports whether this node is a member that joins other nodes or bootstraps a network
// with them.
func (c Config) hasPeers() bool {
	return c.Kind() == KindMember && (c.Network.BootstrapExpect > 1 || len(c.seedHosts()) > 0)
}

// hasRemotePeers reports whether a seed or server is on another machine.
func (c Config) hasRemotePeers() bool {
	hosts := c.seedHosts()
	for _, server := range c.Network.Servers {
		if u, err := url.Parse(server); err == nil {
			hosts = append(hosts, u.Hostname())
		}
	}
	return slices.ContainsFunc(hosts, func(host string) bool { return !IsLoopback(host) })
}

// networkWarnings warns about network settings that are unusual but may be intended.
func (c Config) networkWarnings(ps *Problems) {
	n := c.Network
	k := c.checker(ps, "network")
	alone := len(c.seedHosts()) == 0
	if n.BootstrapExpect > 0 && n.BootstrapExpect%2 == 0 {
		k.problem("bootstrap_expect", "use an odd number",
			"bootstrap_expect is %d: %[1]d voters tolerate only as many failures as %d voters do", n.BootstrapExpect, n.BootstrapExpect-1)
	}
	if n.BootstrapExpect > 9 {
		k.problem("bootstrap_expect", "form the network with 3 or 5 nodes and let the others join",
			"bootstrap_expect is %d: every change must wait for a majority of that many nodes", n.BootstrapExpect)
	}
	if n.BootstrapExpect > 1 && alone {
		k.problem("bootstrap_expect", "list the gossip addresses of the other nodes in join",
			"bootstrap_expect is %d but join lists no other node, so the network forms only when the other nodes join this node", n.BootstrapExpect)
	}
	if n.BootstrapExpect == 0 && len(n.Join) > 0 && alone {
		k.problem("join", "add another node to join, or remove join to form a single-node network",
			"join lists no other node, so this node waits until another node contacts it")
	}
	c.tunnelWarnings(ps)
	if c.hasRemotePeers() {
		c.loopbackWarnings(ps)
	}
}

// proxyFromEnv is the value of network.proxy that selects HTTPS_PROXY and NO_PROXY.
const proxyFromEnv = "env"

// checkTunnel validates network.tunnel, network.proxy and network.remote_admin.
func (c Config) checkTunnel(k checker) {
	n := c.Network
	switch {
	case n.Tunnel && c.Kind() != KindClient:
		k.problem("tunnel", "remove it, or set network.servers to make this a site", "network.tunnel applies only to sites")
	case n.Tunnel && c.Security.TokenFile == "":
		k.problem("tunnel", fmt.Sprintf("set network.token_file to a file with a token from %s", newTokenCommand()), "network.tunnel needs a token")
	case n.RemoteAdmin && !n.Tunnel:
		k.problem("remote_admin", "set network.tunnel to true, or remove remote_admin", "network.remote_admin needs network.tunnel")
	}
	switch {
	case n.Proxy == "":
	case c.Kind() != KindClient:
		k.problem("proxy", "remove it, or set network.servers to make this a site", "network.proxy applies only to sites")
	case n.Proxy != proxyFromEnv && !isProxyURL(string(n.Proxy)): // the message omits the value, which may have a password
		k.problem("proxy", "use http://HOST:PORT, http://USER:PASSWORD@HOST:PORT or env; percent-encode special characters in the password",
			"network.proxy is not the URL of an HTTP proxy")
	}
}

func isProxyURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil {
		return false
	}
	endsAfterAddress := strings.Trim(u.Path, "/") == "" && u.RawQuery == "" && u.Fragment == ""
	return u.Scheme == "http" && isHost(u.Hostname()) && isPort(u.Port()) && endsAfterAddress
}

// tunnelWarnings warns about listen addresses of collectors that receive through a tunnel.
func (c Config) tunnelWarnings(ps *Problems) {
	if !c.Network.Tunnel {
		return
	}
	for i := range c.Collectors {
		k := c.checker(ps, fmt.Sprintf("collectors[%d]", i))
		for _, key := range []string{"address", "port"} {
			if k.given(key) {
				k.problem(key, "remove it", "%s has no effect, because an inbox opens no port with network.tunnel", key)
			}
		}
	}
}

// maxSiteAddresses limits the addresses of one member, because every site tests each of them.
const maxSiteAddresses = 4

// SiteURLs returns site_addresses as https URLs, without duplicates.
func (c Config) SiteURLs() (urls []string) {
	for _, address := range c.SiteAddresses {
		if u, ok := siteURL(address); ok && !slices.Contains(urls, u) {
			urls = append(urls, u)
		}
	}
	return urls
}

// LearnsServers reports whether a site may use the addresses that the members announce.
func (c Config) LearnsServers() bool { return !c.Network.FixedServers && !c.Managed.Off }

// siteURL converts a host, a host:port or an https URL, as 'invite --server' does.
func siteURL(address string) (string, bool) {
	host, isURL := strings.CutPrefix(strings.TrimSuffix(address, "/"), "https://")
	u, err := url.Parse("https://" + host)
	if err != nil || u.Host != host {
		return "", false
	}
	if !isHost(u.Hostname()) || isEveryInterface(u.Hostname()) || !isPort(u.Port()) {
		return "", false
	}
	if u.Port() == "" && !isURL {
		_, port, _ := net.SplitHostPort(DefaultHTTP) // the constant is valid
		host = net.JoinHostPort(u.Hostname(), port)
	}
	return "https://" + host, true
}

// checkSiteAddresses validates site_addresses and network.fixed_servers.
func (c Config) checkSiteAddresses(ps *Problems) {
	if c.Network.FixedServers && c.Kind() != KindClient {
		ps.add(c.At("network.fixed_servers"), "remove it, or set network.servers to make this a site", "network.fixed_servers applies only to sites")
	}
	switch at := c.At("site_addresses"); {
	case len(c.SiteAddresses) == 0:
	case c.Kind() != KindMember:
		ps.add(at, "remove it here, and set it on the members", "site_addresses applies only to members")
	case c.Security.KeyFile == "":
		ps.add(at, "set network.key_file, or remove site_addresses", "site_addresses needs a network key, because sites verify each address by it")
	case len(c.SiteAddresses) > maxSiteAddresses:
		ps.add(at, fmt.Sprintf("list at most %d", maxSiteAddresses), "site_addresses has %d addresses", len(c.SiteAddresses))
	}
	for i, address := range c.SiteAddresses {
		if _, ok := siteURL(address); !ok {
			ps.add(c.At(fmt.Sprintf("site_addresses[%d]", i), "site_addresses"), "use a host or host:port, such as hub.example.com:443",
				"site_addresses: %s is not an address that sites can connect to", quote(address))
		}
	}
}
