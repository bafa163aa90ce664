package httpapi

import (
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	// HeaderMember has the member's name in its response to a site's HEAD request for the table.
	HeaderMember = "Relay-Member"
	// HeaderClock has a site's time in its poll, in seconds since 1970. A site sends it only if its clock seems wrong.
	HeaderClock = "Relay-Clock"

	// MaxSiteAddresses limits the addresses that a site learns.
	MaxSiteAddresses = 32
	maxURLBytes      = len("https://:65535") + 253
)

// MemberAddresses says where sites can reach one member.
type MemberAddresses struct {
	Name string   `json:"name"`
	URLs []string `json:"urls"` // https URLs
}

// Equal reports whether both have the same name and URLs.
func (m MemberAddresses) Equal(other MemberAddresses) bool {
	return m.Name == other.Name && slices.Equal(m.URLs, other.URLs)
}

// AddressRecord is the setting site_addresses of one member, as the members share and store it. A record whose
// NodeID is `invitation:` and the id of a token has the servers of that invitation for workers instead.
type AddressRecord struct {
	NodeID string    `json:"node_id"`
	URLs   []string  `json:"urls,omitempty"` // omitted if the member has removed the setting
	At     time.Time `json:"at"`             // the later record wins
}

// SiteReach is a site's report of the addresses that it has stored and tested.
type SiteReach struct {
	OptedOut bool     `json:"opted_out,omitempty"` // the site uses only network.servers
	Members  []string `json:"members,omitempty"`   // names of the members that the site reaches, sorted
	Working  []string `json:"working,omitempty"`   // URLs, sorted
	Failing  []string `json:"failing,omitempty"`   // URLs, sorted
}

func (r *SiteReach) bounded() *SiteReach {
	if r == nil {
		return nil
	}
	bound := func(all []string, limit int) (out []string) {
		for _, text := range all[:min(len(all), MaxSiteAddresses+SiteServers)] {
			out = append(out, boundedText(text, limit))
		}
		return out
	}
	return &SiteReach{
		OptedOut: r.OptedOut,
		Members:  bound(r.Members, maxSiteName),
		Working:  bound(r.Working, maxURLBytes),
		Failing:  bound(r.Failing, maxURLBytes),
	}
}

// The values of [SiteRedundancy.Cause].
const (
	CauseOptedOut    = "opted-out"
	CauseNoToken     = "no-token"
	CausePending     = "pending"
	CauseUnreachable = "unreachable"
)

// SiteRedundancy says why a site cannot use all addresses of the members.
type SiteRedundancy struct {
	Cause string `json:"cause"` // opted-out, no-token, pending or unreachable
	// DependsOn names the only member that the site is known to reach. It is omitted if the site reaches several, and
	// in a network of one member.
	DependsOn   string   `json:"depends_on,omitempty"`
	Missing     []string `json:"missing,omitempty"`     // URLs of members that the site has not confirmed
	Unreachable []string `json:"unreachable,omitempty"` // URLs of running members that the site has and cannot reach
}

// Note describes the cause and its remedy. It returns "" for the zero value.
func (r SiteRedundancy) Note() string {
	var note string
	switch r.Cause {
	case "":
		return ""
	case CauseOptedOut:
		note = "opted out of learning addresses; add " + strings.Join(r.Missing, " or ") + " to network.servers there"
	case CauseNoToken:
		note = "learns no addresses without a token; add another member to network.servers there"
	case CausePending:
		note = "has not learned " + strings.Join(r.Missing, ", ") + " yet; that happens at the next contact"
	case CauseUnreachable:
		note = "reaches no other member; if " + message.Run("health").Mention().String() + " reports no absent member, check the members' site_addresses"
		if len(r.Unreachable) > 0 {
			note = "has " + strings.Join(r.Unreachable, ", ") + " but cannot connect; if this persists, open that port to the site, or correct site_addresses on the member"
		}
	default:
		note = r.Cause
	}
	if r.DependsOn != "" {
		return "depends on " + r.DependsOn + " alone: " + note
	}
	return note
}

// DependentSites lists the sites that depend on the same member for the same reason.
type DependentSites struct {
	SiteRedundancy
	Sites []string `json:"sites"` // names, sorted
}

// GroupDependentSites groups the sites that depend on one member.
func GroupDependentSites(sites []Site) (groups []DependentSites) {
	byNote := map[string]int{}
	for _, s := range sites {
		if s.Redundancy.DependsOn == "" {
			continue
		}
		note := s.Redundancy.Note()
		if _, known := byNote[note]; !known {
			byNote[note] = len(groups)
			groups = append(groups, DependentSites{SiteRedundancy: s.Redundancy})
		}
		groups[byNote[note]].Sites = append(groups[byNote[note]].Sites, s.Name)
	}
	return groups
}

// ChooseSiteServers is like [ChooseServers] for a site. It prefers a member's first address in site_addresses.
func ChooseSiteServers(members []Member, name string) []string {
	members = slices.Clone(members)
	for i, m := range members {
		if len(m.SiteAddresses) > 0 {
			members[i].HTTP = strings.TrimPrefix(m.SiteAddresses[0], "https://")
		}
	}
	return slices.Compact(ChooseServers(members, name, SiteServers))
}

// ErrUnreachable is returned when a gateway cannot connect to a collector. Nothing was sent.
var ErrUnreachable = errors.New("the gateway cannot reach the inbox")

// Tunnels is the response to GET /v1/tunnels: the sites that have a tunnel to one member.
type Tunnels struct {
	Version string `json:"version"` // changes with the list
	// Sites holds the sorted node ids. It is omitted if the request named the current version.
	Sites []string `json:"sites,omitempty"`
}

// Parked is the response to GET /v1/tunnels/{node}.
type Parked struct {
	Connections int `json:"connections"` // that the site has opened to the member, and that no caller has used
}

// Reach is the response to GET /v1/reach/{address}.
type Reach struct {
	Reachable bool `json:"reachable"` // the member has connected to the collector
}

// TunnelStatus is the state of a site's tunnel to one of its servers.
type TunnelStatus struct {
	Server    string `json:"server"` // URL
	Connected bool   `json:"connected"`
	Error     string `json:"error,omitempty"` // why the tunnel is not open
}

// Where returns the collector's host:port for display, or "tunnel" for a collector without a port.
func (m ClusterCollector) Where() string {
	if _, tunneled := fsm.TunnelNode(m.Address); tunneled {
		return "tunnel"
	}
	return net.JoinHostPort(m.Address, strconv.Itoa(m.Port))
}
