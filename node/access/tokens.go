package access

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Tokens signs tokens and certificates, and serves the token API on every kind of node.
type Tokens struct {
	guard    *keyring.Guard // nil in an open network
	network  Network
	static   bool
	servers  []string
	refusals *rejectionLog // of second machines
}

// Tokens returns the token API of the node. Call it after Attach.
func (c *Control) Tokens() Tokens {
	return Tokens{guard: c.guard, network: c.network, static: c.cfg.Static, servers: c.cfg.Servers, refusals: &c.refusals}
}

var errNoKey = message.Errorf("%w: this node has no network key, which tokens require; see %s", httpapi.ErrNotFound, message.Run("key").With("--help").Mention())

// Ring returns the network keys that sign tokens, or why this node has none.
func (t Tokens) Ring() (*keyring.Ring, error) {
	switch {
	case t.guard == nil:
		return nil, errNoKey
	case t.guard.Ring() == nil:
		return nil, fmt.Errorf("%w: send the request to one of this node's servers: %s", httpapi.ErrClientOnly, strings.Join(t.servers, ", "))
	}
	return t.guard.Ring(), nil
}

// CA returns the network's CA certificates as PEM. It returns ErrNotFound if there is no network key.
func (t Tokens) CA() ([]byte, error) {
	ring, err := t.Ring()
	if err != nil {
		return nil, err
	}
	return ring.CA(), nil
}

// The limits of a token's lifetime.
const (
	MinValidity = time.Minute
	MaxValidity = 10 * 365 * 24 * time.Hour
)

// MaxScopes limits the scopes of a token, which must fit into a header and a certificate.
const MaxScopes = 100

// NewToken creates a token. The caller must be authenticated even on an insecure node,
// because the token would stay valid after the network is closed.
// The token's network key is never newer than the caller's, because a thief of the old one can forge an admin's token.
func (t Tokens) NewToken(ctx context.Context, req httpapi.TokenRequest) (out httpapi.Token, err error) {
	ring, err := t.ringFor(ctx)
	if err != nil {
		return out, err
	}
	caller := peerOf(ctx).caller
	valid, err := checkRequest(req)
	if err != nil {
		return out, err
	}
	now := time.Now().UTC().Truncate(time.Second) // tokens have a precision of one second
	token := keyring.Token{Scopes: req.Scopes, Made: now, Expires: now.Add(valid.Truncate(time.Second)), Holder: req.Site}
	if t.static && !token.IsForWorkers() {
		text := ring.Sign(&token, peerOf(ctx).key)
		return httpapi.Token{ID: token.ID, Scopes: token.Scopes, Made: token.Made, Expires: token.Expires, By: caller, Text: text}, nil
	}
	records, err := t.records()
	if err != nil {
		return out, err
	}
	return records.issue(ctx, ring, token, req)
}

// ringFor returns the network keys if the caller of a request may get a token.
func (t Tokens) ringFor(ctx context.Context) (*keyring.Ring, error) {
	ring, err := t.Ring()
	if err != nil {
		return nil, err
	}
	if peerOf(ctx).caller == "" {
		return nil, fmt.Errorf("%w: creating a token requires authentication; run the command on a node's machine, as a user who can read the local token in its data directory",
			httpapi.ErrNoToken)
	}
	return ring, checkCallerKey(ctx, ring)
}

// checkCallerKey rejects a request whose network key was removed after the request was authorized, as while it sent its body.
func checkCallerKey(ctx context.Context, ring *keyring.Ring) error {
	if !slices.Contains(ring.IDs(), peerOf(ctx).key) {
		return fmt.Errorf("%w: %w", httpapi.ErrNoToken, keyring.ErrTokenKey)
	}
	return nil
}

// issue signs a new token, and stores its record and a site's grant.
func (rs Records) issue(ctx context.Context, ring *keyring.Ring, token keyring.Token, req httpapi.TokenRequest) (httpapi.Token, error) {
	hasGrant := req.Site != ""
	if hasGrant {
		token.Renews = req.Renew
		token.Options = fsm.InboxOptions{}.Edited(req.Options, nil)
		token.Subdirectories = req.Subdirectories
		token.SendOptions = fsm.SendOptions(req.SendOptions).Edited(nil)
	}
	text := ring.Sign(&token, rs.signingKey(ctx, ring))
	out := httpapi.Token{ID: token.ID, Scopes: token.Scopes, Made: token.Made, Expires: token.Expires, By: peerOf(ctx).caller}
	if err := rs.PutToken(ctx, out); err != nil {
		return httpapi.Token{}, err
	}
	if hasGrant {
		if err := rs.PutGrants(ctx, []fsm.Grant{firstGrant(token)}); err != nil {
			return httpapi.Token{}, err
		}
		out.Site = req.Site
		out.Renews = req.Renew
	}
	if req.Reserve && !token.IsForWorkers() {
		reserved, err := rs.Reserve(ctx, firstGrant(token))
		if err != nil {
			_ = rs.RevokeListed(ctx, token.ID) // nobody has the token; if this fails too, the status shows its queues
			return httpapi.Token{}, err
		}
		out.Reserved = reserved
	}
	if len(req.Servers) > 0 {
		rs.member.RecordInvitedServers(token.ID, req.Servers)
	}
	out.Text = text
	return out, nil
}

// signingKey returns the network key for a token that the caller of a request asks for.
func (rs Records) signingKey(ctx context.Context, ring *keyring.Ring) keyring.KeyID {
	return ring.Older(commonKey(ring, rs.member.Members().Members), peerOf(ctx).key)
}

// CheckRequest returns the error that NewToken would return for a malformed request.
func (t Tokens) CheckRequest(req httpapi.TokenRequest) error {
	_, err := checkRequest(req)
	return err
}

// checkRequest validates a request, and returns the token's lifetime.
func checkRequest(req httpapi.TokenRequest) (time.Duration, error) {
	valid, err := time.ParseDuration(req.Valid)
	if err != nil || valid < MinValidity || valid > MaxValidity {
		return 0, fmt.Errorf("%w: valid %.40q: want a duration from a minute to %d days", httpapi.ErrInvalid, req.Valid, MaxValidity/(24*time.Hour))
	}
	for _, scope := range req.Scopes {
		if err := checkScope(scope); err != nil {
			return 0, err
		}
	}
	if len(req.Scopes) == 0 || len(req.Scopes) > MaxScopes {
		return 0, fmt.Errorf("%w: a token has 1 to %d scopes: read, admin, send:CLUSTER or collect:CLUSTER; '*' is every cluster", httpapi.ErrInvalid, MaxScopes)
	}
	return valid, cmp.Or(checkSite(req), checkWork(req), checkSiteOptions(req), checkSendOptions(req))
}

// commonKey returns the newest network key that all members have. During a rotation, members that
// lack the new network key would reject tokens signed with it.
func commonKey(ring *keyring.Ring, members []httpapi.Member) keyring.KeyID {
	for _, id := range ring.IDs() {
		if !slices.ContainsFunc(members, func(m httpapi.Member) bool {
			return m.NeedsNetworkKey() && len(m.Keys) > 0 && !slices.Contains(m.Keys, id.String())
		}) {
			return id
		}
	}
	return keyring.KeyID{} // selects the newest network key
}

// checkScope validates a scope: read, admin, work, or send: or collect: followed by a cluster name or *.
func checkScope(scope string) error {
	if scope == keyring.ScopeRead || scope == keyring.ScopeAdmin || scope == fsm.ScopeWork {
		return nil
	}
	for _, kind := range []string{keyring.ScopeSend, keyring.ScopeCollect} {
		if cluster, ok := strings.CutPrefix(scope, kind); ok && (cluster == "*" || fsm.CheckIdent(cluster) == nil) {
			return nil
		}
	}
	return fmt.Errorf("%w: scope %.100q: want read, admin, send:CLUSTER or collect:CLUSTER", httpapi.ErrInvalid, scope)
}

// checkSite validates the name of a site's token. Such a token cannot be an admin's, because its
// changes would be recorded under that name instead of the token's id.
func checkSite(req httpapi.TokenRequest) error {
	switch {
	case req.Site == "":
	case fsm.CheckIdent(req.Site) != nil:
		return fmt.Errorf("%w: site %.100q: want 1-100 letters, digits, '.', '_', ':' or '-', starting with a letter or digit", httpapi.ErrInvalid, req.Site)
	case slices.Contains(req.Scopes, keyring.ScopeAdmin):
		return fmt.Errorf("%w: a site's token cannot have the scope admin", httpapi.ErrInvalid)
	}
	return nil
}

// requireRecords returns an error in a static network, which keeps no token records. A member keeps them
// even before it has the network key.
func (t Tokens) requireRecords() error {
	if t.static {
		if t.guard == nil {
			return errNoKey
		}
		return fmt.Errorf("%w: tokens are not recorded; to revoke one, replace the network key on all nodes, "+
			"which invalidates all tokens that it signed, and create new tokens", httpapi.ErrStaticNetwork)
	}
	return nil
}

// records returns the network's records, or why this node has none.
func (t Tokens) records() (Records, error) {
	if err := t.requireRecords(); err != nil {
		return Records{}, err
	}
	return t.network.Records()
}
