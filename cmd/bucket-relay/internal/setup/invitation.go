package setup

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
)

const (
	// Prefix starts the text of every invitation. The format's version and a colon follow it.
	Prefix = keyring.InvitationPrefix
	// MaxBytes limits the text of an invitation. One with 100 clusters takes less than half of it.
	MaxBytes = 128 << 10
)

// Errors of Parse. No error includes any part of the invitation.
var (
	// ErrNoInvitation is returned for a text that contains no invitation.
	ErrNoInvitation = errors.New("this is not an invitation; create one with '" + service.Sudo + "bucket-relay invite' on a member")
	// ErrDamaged is returned for an invitation that was cut off or changed.
	ErrDamaged = errors.New("the invitation is incomplete or damaged; copy it again")
	// ErrSeveral is returned for a text with more than one invitation.
	ErrSeveral = errors.New("this text contains several invitations; keep only the one for this machine")
	// ErrVersion is returned for an invitation in an unknown format, or with an unknown option.
	ErrVersion = errors.New("the invitation comes from a newer version of bucket-relay; upgrade this machine")
)

// Invitation describes a new node and its network. A site's invitation has a Token, and a member's
// has Keys. Both are secrets.
type Invitation struct {
	Name    string   `json:"name"`
	Servers []string `json:"servers"`           // https URLs of members
	Send    []string `json:"send,omitempty"`    // clusters that get an outbox
	Collect []string `json:"collect,omitempty"` // clusters that get an inbox
	Token   string   `json:"token,omitempty"`
	Keys    string   `json:"keys,omitempty"`  // the content of the key file
	Seeds   []string `json:"seeds,omitempty"` // gossip addresses of members; only with Keys
	// NetworkID identifies the network. It is empty for the first member.
	NetworkID string `json:"network_id,omitempty"`

	// SendDirs and CollectDirs name directories for clusters in Send and Collect. The other clusters
	// get their default directories.
	SendDirs       []Spool `json:"send_dirs,omitempty"`
	CollectDirs    []Spool `json:"collect_dirs,omitempty"`
	Subdirectories bool    `json:"subdirectories,omitempty"`
	// NoSubdirectories turns off the default of a new copied directory or inbox; see [Plan.WithDefaultSubdirectories].
	NoSubdirectories bool `json:"no_subdirectories,omitempty"`
	// Options has the names of the [config.InboxOptions] for clusters in Collect.
	Options fsm.InboxOptions `json:"options,omitempty"`
	// Fallbacks maps a server to its URLs by IP address, for a site that cannot resolve its host name.
	Fallbacks map[string][]string `json:"fallbacks,omitempty"`

	// Alarms has the alarms of the inviting member, for a new member.
	Alarms Alarms `json:"alarms,omitzero"`
}

var (
	knownVersions = []string{keyring.InvitationVersion, keyring.InvitationVersionStrict, keyring.InvitationVersionWork}
	// header matches the start of an invitation, and captures its version.
	header = regexp.MustCompile(Prefix + `(\d+):`)
	// payload matches the base64url after the header.
	payload = regexp.MustCompile(`^[\w-]*`)
	// paragraphEnd matches an empty line.
	paragraphEnd = regexp.MustCompile(`\n[\s\x00>]*\n`)
)

// Parse finds the result of [Invitation.Text] in a text. The invitation may be wrapped, quoted, fenced or
// surrounded by other text.
func Parse(text string) (Invitation, error) {
	inv, err := parseCompact(compact(text))
	if errors.Is(err, ErrDamaged) { // the words of the next paragraph may have been taken for its end
		for _, paragraph := range paragraphEnd.Split(text, -1) {
			if inv, err := parseCompact(compact(paragraph)); err == nil {
				return inv, nil
			}
		}
	}
	return inv, err
}

// Contains reports whether a text has the start of an invitation, and must therefore be kept secret.
func Contains(text string) bool { return header.MatchString(compact(text)) }

// compact removes what editors, mail and chat insert into a long line: white space, invisible characters and
// the marks of a quoted mail.
func compact(text string) string {
	return strings.Map(func(r rune) rune {
		isInvisible := unicode.IsSpace(r) || unicode.In(r, unicode.Cc, unicode.Cf)
		if isInvisible || r == '>' {
			return -1
		}
		return r
	}, text)
}

func parseCompact(text string) (Invitation, error) {
	found := header.FindAllStringSubmatchIndex(text, 2)
	switch {
	case len(found) == 0 && strings.Contains(text, Prefix):
		return Invitation{}, ErrDamaged
	case len(found) == 0:
		return Invitation{}, ErrNoInvitation
	case len(found) > 1:
		return Invitation{}, ErrSeveral
	case !slices.Contains(knownVersions, text[found[0][2]:found[0][3]]):
		return Invitation{}, ErrVersion
	}
	raw, err := base64.RawURLEncoding.Strict().DecodeString(payload.FindString(text[found[0][1]:]))
	if err != nil || !json.Valid(raw) {
		return Invitation{}, ErrDamaged
	}
	decoder := json.NewDecoder(bytes.NewReader(raw))
	if fields := raw[:max(0, len(raw)-len(keyring.InvitationChecksum(nil)))]; string(raw[len(fields):]) != keyring.InvitationChecksum(fields) {
		// An invitation of 0.4.0 has no checksum. A wrong checksum is an unknown field, even if its name is damaged.
		decoder.DisallowUnknownFields()
	}
	var inv Invitation
	if decoder.Decode(&inv) != nil || !inv.isComplete() {
		return Invitation{}, ErrDamaged
	}
	for _, names := range inv.AllOptions() {
		if _, found := config.UnknownOption(names); found {
			return Invitation{}, ErrVersion
		}
	}
	if inv.Alarms.check() != nil {
		return Invitation{}, ErrVersion
	}
	return inv, inv.CheckNames()
}

// Text returns the invitation as one line.
func (inv Invitation) Text() string {
	raw, _ := json.Marshal(inv) // strings always encode
	return keyring.InvitationText(config.InvitationVersion(inv.rights().Scopes, inv.AllOptions()), raw)
}

// IsMember reports whether the invitation is for a member rather than a site.
func (inv Invitation) IsMember() bool { return inv.Keys != "" }

// IsForWorkers reports whether the invitation is for the command work.
func (inv Invitation) IsForWorkers() bool { return inv.rights().IsForWorkers() }

// IsForStage reports whether a member has made the invitation for its own worker, as with work --from.
func (inv Invitation) IsForStage() bool { return inv.rights().Expires.Equal(httpapi.StageExpiry()) }

// TokenID returns the id of a site's token, or "".
func (inv Invitation) TokenID() string { return inv.rights().ID }

// AllOptions returns the options of the inboxes, including those in a site's token.
func (inv Invitation) AllOptions() fsm.InboxOptions {
	return inv.Options.Edited(inv.rights().Options, nil)
}

// rights returns the content of a site's token, or the zero Token for a member.
func (inv Invitation) rights() keyring.Token {
	_, token, _ := keyring.FromToken(inv.Token) // Parse has checked a site's token
	return token
}

// CheckNames validates the names of the node and the clusters. Cluster names become directory names.
func (inv Invitation) CheckNames() error {
	for _, name := range slices.Concat([]string{inv.Name}, inv.Send, inv.Collect) {
		if err := CheckName(name); err != nil {
			return err
		}
	}
	return nil
}

// CheckName validates the name of a node or cluster.
func CheckName(name string) error {
	if fsm.CheckIdent(name) != nil {
		return fmt.Errorf("%.100q is not a valid name; use 1-100 letters, digits, '.', '_', ':' or '-', starting with a letter or digit", name)
	}
	return nil
}

// isComplete reports whether the invitation has servers, a cluster for each directory, and exactly one
// well-formed credential.
func (inv Invitation) isComplete() bool {
	if len(inv.Servers) == 0 {
		return false
	}
	if slices.ContainsFunc(inv.SendDirs, func(s Spool) bool { return !slices.Contains(inv.Send, s.Cluster) }) ||
		slices.ContainsFunc(inv.CollectDirs, func(s Spool) bool { return !slices.Contains(inv.Collect, s.Cluster) }) {
		return false
	}
	if inv.IsMember() {
		_, err := keyring.ParseRing(inv.Keys)
		return err == nil && inv.Token == "" && len(inv.Seeds) > 0
	}
	_, _, err := keyring.FromToken(inv.Token)
	return err == nil && inv.Alarms.IsZero()
}

// MaxSeeds limits the gossip addresses in an invitation. A new member needs only one to be reachable.
const MaxSeeds = 5

// SeedOf returns a member's gossip address. It prefers the advertised name to the current IP address.
func SeedOf(m httpapi.Member) string {
	host, _, hostErr := net.SplitHostPort(m.Raft)
	_, port, portErr := net.SplitHostPort(m.Address)
	if hostErr != nil || portErr != nil {
		return m.Address
	}
	return net.JoinHostPort(host, port)
}

// maxFallbacks limits the IP addresses of a server in an invitation.
const maxFallbacks = 8

// Addresses lists the addresses of a machine. Package httpapi/dial describes the methods.
type Addresses interface {
	Addrs() []netip.Addr
	DefaultAddr() (netip.Addr, error)
}

// LocalFallbacks returns this machine's URLs by IP address, if a server has its host name. Often only
// the machine itself can resolve that name. The address of the default route comes first, as in gossip.
func LocalFallbacks(servers []string, machine Addresses) map[string][]string {
	hostname, _ := os.Hostname() // an empty name matches no server
	addresses := machine.Addrs() // the name may work without them
	if first, err := machine.DefaultAddr(); err == nil {
		addresses = slices.Insert(slices.DeleteFunc(addresses, func(ip netip.Addr) bool { return ip == first }), 0, first)
	}
	fallbacks := map[string][]string{}
	for _, server := range servers {
		host, port, err := net.SplitHostPort(strings.TrimPrefix(server, "https://"))
		if err != nil || host != hostname {
			continue
		}
		var v4, v6 []string // IPv6 addresses are often temporary, so they come last
		for _, ip := range addresses {
			if !ip.IsGlobalUnicast() {
				continue
			}
			if url := "https://" + net.JoinHostPort(ip.String(), port); ip.Is4() {
				v4 = append(v4, url)
			} else {
				v6 = append(v6, url)
			}
		}
		fallbacks[server] = append(v4, v6...)[:min(len(v4)+len(v6), maxFallbacks)]
	}
	return fallbacks
}

// MaxServers is how many servers the example configuration lists. A client needs only one to be
// reachable.
const MaxServers = 3

// NamedClusters returns the clusters in order, without duplicates and without the wildcard.
func NamedClusters(clusters []string) []string {
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(clusters))), func(name string) bool { return name == "*" })
}

// ClusterScopes returns the scopes of a token that may send to and collect for the given clusters.
func ClusterScopes(send, collect []string) (scopes []string) {
	for _, cluster := range send {
		scopes = append(scopes, keyring.ScopeSend+cluster)
	}
	for _, cluster := range collect {
		scopes = append(scopes, keyring.ScopeCollect+cluster)
	}
	return scopes
}

// ClustersIn returns the clusters of the scopes of one kind, such as keyring.ScopeSend.
func ClustersIn(scopes []string, kind string) (clusters []string) {
	for _, scope := range scopes {
		if cluster, ok := strings.CutPrefix(scope, kind); ok {
			clusters = append(clusters, cluster)
		}
	}
	return clusters
}
