package config

import (
	"fmt"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// TokenRemedies gives the next step for a problem with a client node's own token. An invited site is managed
// from the centre by its name. The zero value is for a token that names no site.
type TokenRemedies struct {
	Site string // the name in the token
}

// TokenRemedies returns the remedies for the node's token.
func (c Config) TokenRemedies() TokenRemedies {
	_, token, _ := keyring.FromToken(string(c.Security.Token)) // without a token there is no name
	if token.May(keyring.ScopeAdmin) {                         // a member's local token has the member's name
		return TokenRemedies{}
	}
	return TokenRemedies{Site: token.Holder}
}

// Rejected is the remedy for a token that is revoked, has expired, or was signed by a removed network key.
// A replaced device also has a revoked token, and another invitation would lock out its successor.
func (r TokenRemedies) Rejected() string {
	if r.Site == "" {
		return r.NewToken()
	}
	return "if another device has replaced this one, stop this node; otherwise " + r.NewToken()
}

// NewToken says how to get a token in place of the node's current token.
func (r TokenRemedies) NewToken() string {
	if r.Site == "" {
		return "put a token from `bucket-relay token new` in network.token_file, with every scope that this node needs, and reload"
	}
	return fmt.Sprintf("run `bucket-relay invite %s --replace` on a member; its output says how to install the invitation", r.Site)
}

// Scope is the remedy for a token that does not permit a cluster. flag is --send or --collect.
func (r TokenRemedies) Scope(flag string, cluster fsm.ClusterName) string {
	if r.Site == "" {
		return fmt.Sprintf("on a member, create a token with `bucket-relay token new %s %s` and the other scopes that this node needs, "+
			"put it in network.token_file and reload", flag, cluster)
	}
	return fmt.Sprintf("run `bucket-relay sites set %s %s %s` on a member", r.Site, flag, cluster)
}
