package setup

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

const (
	// Prefix starts the text of every invitation. The format's version and a colon follow it.
	Prefix  = "bucket-relay-invite-"
	version = "1"
	// MaxBytes limits the text of an invitation. One with 100 clusters takes less than half of it.
	MaxBytes = 128 << 10
)

// Errors of Parse. No error includes any part of the invitation.
var (
	// ErrNoInvitation is returned for a text that does not start like an invitation.
	ErrNoInvitation = errors.New("this is not an invitation; create one with 'bucket-relay invite' on a member")
	// ErrDamaged is returned for an invitation that was cut off or changed.
	ErrDamaged = errors.New("the invitation is incomplete or damaged; copy it again")
	// ErrVersion is returned for an invitation in an unknown format.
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
}

// Parse reads the result of [Invitation.Text]. It ignores white space, so lines may have been wrapped.
func Parse(text string) (Invitation, error) {
	text = strings.Join(strings.Fields(strings.TrimPrefix(text, "\ufeff")), "")
	rest, ok := strings.CutPrefix(text, Prefix)
	if !ok {
		return Invitation{}, ErrNoInvitation
	}
	format, encoded, ok := strings.Cut(rest, ":")
	if ok && format != version {
		return Invitation{}, ErrVersion
	}
	var inv Invitation
	raw, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || json.Unmarshal(raw, &inv) != nil || !inv.isComplete() {
		return Invitation{}, ErrDamaged
	}
	return inv, inv.CheckNames()
}

// Text returns the invitation as one line.
func (inv Invitation) Text() string {
	raw, _ := json.Marshal(inv) // strings always encode
	return Prefix + version + ":" + base64.RawURLEncoding.EncodeToString(raw)
}

// IsMember reports whether the invitation is for a member rather than a site.
func (inv Invitation) IsMember() bool { return inv.Keys != "" }

// CheckNames validates the names of the node and the clusters. Cluster names become directory names.
func (inv Invitation) CheckNames() error {
	for _, name := range slices.Concat([]string{inv.Name}, inv.Send, inv.Collect) {
		if fsm.CheckIdent(name) != nil {
			return fmt.Errorf("%.100q is not a valid name; use 1-100 letters, digits, '.', '_', ':' or '-', starting with a letter or digit", name)
		}
	}
	return nil
}

// isComplete reports whether the invitation has servers and exactly one well-formed credential.
func (inv Invitation) isComplete() bool {
	if len(inv.Servers) == 0 {
		return false
	}
	if inv.IsMember() {
		_, err := keyring.ParseRing(inv.Keys)
		return err == nil && inv.Token == "" && len(inv.Seeds) > 0
	}
	_, _, err := keyring.FromToken(inv.Token)
	return err == nil
}
