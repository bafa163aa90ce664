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
	"time"
)

// ClusterName names a group of collectors, the target of routing. It obeys
// [CheckIdent].
type ClusterName string

// CollectorID names one collector within the whole network. It obeys
// [CheckIdent].
type CollectorID string

// Mode says how the collectors of a cluster share its files.
type Mode string

// The modes of a cluster. The empty string means ModeAll.
const (
	// ModeAll gives every collector a copy of every file.
	ModeAll Mode = "all"
	// ModeOne gives each file to one collector, the least busy first.
	ModeOne Mode = "one"
	// ModeKey gives all files with one key to one collector, by rendezvous hash.
	ModeKey Mode = "key"
)

// DefaultFailoverAfter is how long an item of a one or key cluster whose
// outcome is unknown waits for the same collector before another gets it.
const DefaultFailoverAfter = 30 * time.Second

// State says whether a collector takes new files.
type State string

// The states of a collector. A draining collector gets nothing new.
const (
	StateActive   State = "active"
	StateDraining State = "draining"
)

// Collector is one receiver of files: an inbox behind an HTTP address. Snapshots and tables on
// disk have it as it is here.
type Collector struct {
	ID      CollectorID `json:"id"`
	Cluster ClusterName `json:"cluster"`
	Node    string      `json:"node,omitempty"` // id or name of the node that runs it; empty if not known
	Address string      `json:"address"`        // IP address or host name, without port
	Port    int         `json:"port"`           // 1–65535
	State   State       `json:"state"`
	// External is set when no member of the network runs it: the original's, and
	// those of nodes that are in the network as clients only.
	External bool `json:"external,omitempty"`
	// Token is the id of the one that it was registered with; empty for others, and where the network
	// has no record of that.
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
	Key           *regexp.Regexp // ModeKey: the first group, else the whole match, is the key
	FailoverAfter time.Duration
	Collectors    []Collector // sorted by ID
}

// Table is an immutable view of all clusters. The zero value is an empty table
// at index 0. Nobody may change the map or the slices once it is shared.
type Table struct {
	Index    uint64 // grows with every change
	Clusters map[ClusterName]Cluster
	Revoked  []string // ids of the tokens that every node refuses, sorted
}

// Names returns the names of all clusters, sorted.
func (t Table) Names() []ClusterName {
	return slices.Sorted(maps.Keys(t.Clusters))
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

// SortCollectors brings a cluster's collectors into the order of their ids.
func SortCollectors(cs []Collector) {
	slices.SortFunc(cs, func(a, b Collector) int { return cmp.Compare(a.ID, b.ID) })
}

// CheckIdent reports whether s can name a cluster, a collector or a node: 1–100
// letters, digits, dots, underscores, colons and hyphens, beginning with a
// letter or a digit. Such a name is safe in a path, a header and a URL.
func CheckIdent(s string) error {
	ok := len(s) >= 1 && len(s) <= 100
	for i := 0; ok && i < len(s); i++ { // no regexp: each file that travels asks three times
		c := s[i]
		ok = 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || i > 0 && strings.IndexByte("._:-", c) >= 0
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
	// addressForm takes whatever CheckAddress takes, and more.
	addressForm = regexp.MustCompile(`^[A-Za-z0-9_:.%-]{1,253}$`)
	zoneForm    = regexp.MustCompile(`^[A-Za-z0-9_.-]*$`)
	// Resolvers take 127.1, 0x7f000001 and 127.0.0.010 for addresses, each in its
	// own way. A name that ends like them is refused (as the URL standard does),
	// so that one address has one form.
	numberForm = regexp.MustCompile(`(^|\.)([0-9]+|0[xX][0-9A-Fa-f]*)\.?$`)
)

// CheckAddress judges the address of a collector: an IP address, without
// brackets, or a host name of ASCII letters. Every replica has to judge alike, so the rule stays.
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

// plainHost writes a host in one way: names in lower case without a dot at the
// end, addresses in their shortest form, IPv4 also where it came within IPv6.
func plainHost(host string) string {
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Unmap().String()
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}
