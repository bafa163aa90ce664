package config

import (
	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Secret is a string that is hidden in logs and errors.
type Secret string

// String hides the text.
func (s Secret) String() string { return "secret" }

// GoString hides the text from %#v.
func (s Secret) GoString() string { return "secret" }

// MarshalText hides the text from JSON and from logs.
func (s Secret) MarshalText() ([]byte, error) { return []byte("secret"), nil }

// RenewedTokenFile is the file in the data directory that holds the last token that a member gave a site.
const RenewedTokenFile = "renewed.token"

// TokenRemedies gives the next step for a problem with a client node's own token. An invited site is managed
// from the centre by its name. The zero value is for a token that names no site.
type TokenRemedies struct {
	Site string // the name in the token
}

// Rejected is the remedy for a token that is revoked, has expired, or was signed by a removed network key.
// A replaced device also has a revoked token, and another invitation would lock out its successor.
func (r TokenRemedies) Rejected() message.Text {
	if r.Site == "" {
		return r.NewToken()
	}
	return message.Format("if another device has replaced this one, stop %s; otherwise %s", message.ThisNode(), r.NewToken())
}

// NewToken says how to get a token in place of the node's current token.
func (r TokenRemedies) NewToken() message.Text {
	if r.Site == "" {
		return message.Format("put a token from %s in network.token_file of %s, with every scope that the node needs, and reload",
			message.RunOnMember("token new"), message.ThisNode())
	}
	return message.Format("run %s; its output says how to install the invitation", message.RunOnMember("invite", message.Site(r.Site)).With("--replace"))
}

// Scope is the remedy for a token that does not permit a cluster. flag is --send or --collect.
func (r TokenRemedies) Scope(flag string, cluster fsm.ClusterName) message.Text {
	if r.Site == "" {
		return message.Format("create a token with %s and the other scopes that %s needs, put it in network.token_file there and reload",
			message.RunOnMember("token new").With(flag, message.Cluster(cluster)), message.ThisNode())
	}
	return message.Format("run %s", message.RunOnMember("sites set", message.Site(r.Site)).With(flag, message.Cluster(cluster)))
}
