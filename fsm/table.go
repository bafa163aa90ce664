package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// ClusterName names a group of collectors, the target of routing. It must satisfy [CheckIdent].
type ClusterName string

// CollectorID identifies a collector within the network. It must satisfy [CheckIdent].
type CollectorID string

// Mode says how the collectors of a cluster share its files.
type Mode string

// The modes of a cluster. The empty string means ModeAll.
const (
	// ModeAll gives every collector a copy of every file.
	ModeAll Mode = "all"
	// ModeOne gives each file to one collector.
	ModeOne Mode = "one"
	// ModeKey gives all files with the same routing key to one collector, by rendezvous hashing.
	ModeKey Mode = "key"
)

// State says whether a collector accepts new files.
type State string

// The states of a collector. A draining collector gets no new files.
const (
	StateActive   State = "active"
	StateDraining State = "draining"
)

// Collector is a receiver of files: an inbox behind an HTTP address. Its JSON encoding is part of
// the snapshot and table file formats.
type Collector struct {
	ID      CollectorID `json:"id"`
	Cluster ClusterName `json:"cluster"`
	Node    string      `json:"node,omitempty"` // id or name of the node that runs it; empty if not known
	Address string      `json:"address"`        // IP address or host name, without port
	Port    int         `json:"port"`           // 1–65535
	State   State       `json:"state"`
	// External is set if no member of the network runs the collector. This applies to collectors of
	// bucket-relay for Node.js and of client nodes.
	External bool `json:"external,omitempty"`
	// Token is the id of the token that registered the collector. It is empty if no token was used
	// or the network has no record of the token.
	Token string `json:"token,omitempty"`
}

// HostPort returns the collector's address in the form that net.Dial takes.
func (c Collector) HostPort() string {
	return net.JoinHostPort(c.Address, strconv.Itoa(c.Port))
}

// Cluster is a named group of collectors.
type Cluster struct {
	Name          ClusterName
	Mode          Mode
	Key           *regexp.Regexp // ModeKey: the routing key is the first group, or else the whole match
	FailoverAfter time.Duration
	Collectors    []Collector // sorted by ID
	// Partial is set at a site that was sent only its own collectors of the cluster. It is never set in
	// the replicated state, and it is not stored.
	Partial bool
	// InvitesWorkers is set at a site, which lacks the grants of workers; see [Table.InvitesWorkers]. Like Partial, it is
	// neither replicated nor stored.
	InvitesWorkers bool
}

// Table is an immutable view of all clusters. The zero value is an empty table at index 0. Its map
// and slices must not be modified once it is shared.
type Table struct {
	Index    uint64 // grows with every change
	Clusters map[ClusterName]Cluster
	Revoked  []string // sorted ids of the tokens that every node rejects
	// Grants has the rights of sites, sorted by token id. A site has only the parts that concern it.
	Grants []Grant
}

// Names returns the names of all clusters, sorted.
func (t Table) Names() []ClusterName {
	return slices.Sorted(maps.Keys(t.Clusters))
}

// WithoutPartial returns the table without its partial clusters. A file that is routed by a partial
// cluster would bypass the collectors that the table omits.
func (t Table) WithoutPartial() Table {
	for _, cluster := range t.Clusters {
		if cluster.Partial {
			t.Clusters = maps.Clone(t.Clusters)
			maps.DeleteFunc(t.Clusters, func(_ ClusterName, c Cluster) bool { return c.Partial })
			break
		}
	}
	return t
}

// Collector finds a collector by its id.
func (t Table) Collector(id CollectorID) (Collector, bool) {
	for _, cluster := range t.Clusters {
		for _, c := range cluster.Collectors {
			if c.ID == id {
				return c, true
			}
		}
	}
	return Collector{}, false
}

// Collector finds a collector of the cluster by its id, in logarithmic time.
func (c Cluster) Collector(id CollectorID) (Collector, bool) {
	if at, found := slices.BinarySearchFunc(c.Collectors, id, byID); found {
		return c.Collectors[at], true
	}
	return Collector{}, false
}

// SortCollectors sorts collectors by id.
func SortCollectors(cs []Collector) {
	slices.SortFunc(cs, func(a, b Collector) int { return cmp.Compare(a.ID, b.ID) })
}

// CheckIdent returns an error unless s is a valid name for a cluster, collector or node: 1–100
// letters, digits, dots, underscores, colons and hyphens, beginning with a letter or digit. Such a
// name is safe in a path, a header and a URL.
func CheckIdent(s string) error {
	ok := len(s) >= 1 && len(s) <= 100
	for i := 0; ok && i < len(s); i++ { // avoids a regexp, because this runs three times per file
		c := s[i]
		isLetter := ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z')
		isDigit := '0' <= c && c <= '9'
		ok = isLetter || isDigit || (i > 0 && strings.IndexByte("._:-", c) >= 0)
	}
	if !ok {
		return fmt.Errorf("%.100q: want 1-100 letters, digits, '.', '_', ':' or '-', beginning with a letter or digit", s)
	}
	return nil
}

const maxAddress = 253 // bytes, as a DNS name

var (
	errNoHost = errors.New("neither an IP address nor a host name")
	hostForm  = regexp.MustCompile(`^([A-Za-z0-9_-]+\.)*[A-Za-z0-9_-]+\.?$`)
	// addressForm matches a superset of the addresses that CheckAddress accepts.
	addressForm = sync.OnceValue(func() *regexp.Regexp { // compiled on first use, to keep the start of a command short
		return regexp.MustCompile(`^[A-Za-z0-9_:.%-]{1,253}$`)
	})
	zoneForm = regexp.MustCompile(`^[A-Za-z0-9_.-]*$`)
	// Resolvers interpret 127.1, 0x7f000001 and 127.0.0.010 as addresses, but inconsistently. As in
	// the URL standard, a name that ends in a number is rejected, so that each address has one
	// form.
	numberForm = regexp.MustCompile(`(^|\.)([0-9]+|0[xX][0-9A-Fa-f]*)\.?$`)
)

// CheckAddress validates a collector's address, which must be an IP address without brackets or an
// ASCII host name. The rule must not change, because all replicas have to agree on it.
func CheckAddress(a string) error {
	if a == "" || len(a) > maxAddress {
		return fmt.Errorf("address of %d bytes, want 1 to %d", len(a), maxAddress)
	}
	if ip, err := netip.ParseAddr(a); err == nil {
		if !zoneForm.MatchString(ip.Zone()) {
			return fmt.Errorf("address %q: %w", a, errNoHost)
		}
		return nil
	}
	if !hostForm.MatchString(a) || numberForm.MatchString(a) {
		return fmt.Errorf("address %q: %w", a, errNoHost)
	}
	return nil
}

// normalizeHost normalizes a host. A name is converted to lower case and loses its trailing dot. An IP
// address takes its shortest form, and an IPv4-mapped address becomes IPv4.
func normalizeHost(host string) string {
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Unmap().String()
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// tunnelDomain ends the address of a node that is reached through a tunnel. RFC 6761 reserves
// .invalid, so a release without tunnels cannot resolve the address, and its files wait.
const tunnelDomain = ".tunnel.invalid"

// TunnelHost returns the address of the collectors of a client node that receives through a tunnel.
// The address is unique although many sites have the same private IP address. The ports at this
// address only tell the node's collectors apart.
func TunnelHost(node string) string { return node + tunnelDomain }

// TunnelNode is the inverse of TunnelHost. ok is false for any other address.
func TunnelNode(host string) (node string, ok bool) {
	return strings.CutSuffix(normalizeHost(host), tunnelDomain)
}

// Tunneled reports whether the collector is reached through a tunnel.
func (c Collector) Tunneled() bool {
	_, ok := TunnelNode(c.Address)
	return ok
}
