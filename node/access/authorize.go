package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Authorize decides whether a request is allowed. It implements [httpapi.Authorize].
func (c *Control) Authorize(r *http.Request, right httpapi.Right, cluster string) error {
	err := c.authorizeCaller(r, right, cluster)
	if err == nil && c.client != nil && right == httpapi.RightDeliver {
		return c.client.checkOwnRight(r.Context(), cluster)
	}
	return err
}

// authorizeCaller checks that the sender of a request has a right.
func (c *Control) authorizeCaller(r *http.Request, right httpapi.Right, cluster string) error {
	if c.guard == nil {
		return c.authorizeLocal(r, right)
	}
	from := peerOf(r.Context())
	who := c.guard.PeerOf(r.TLS)
	// The previous request may have come from another client of a proxy.
	from.caller = ""
	from.token = keyring.Token{}
	from.signed = keyring.Token{}
	from.key = keyring.KeyID{}
	if ring := c.guard.Ring(); ring != nil && who != (keyring.Peer{}) {
		from.key = ring.VerifierOf(r.TLS)
	}
	if who.Member {
		from.caller = "a member"
		c.requests.add(r, openRequest{})
		return nil
	}
	if who.Client == "" && r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
		from.abort() // its network key was removed; a new connection may use another
	}
	text := tokenOf(r)
	if text == "" && who.Client == "" {
		return c.authorizePlain(r, right)
	}
	if c.isTokenExposed(r) {
		return fmt.Errorf("%w: the token was sent unencrypted and may have been intercepted; revoke it and use https://", httpapi.ErrNoToken)
	}
	token, err := c.callerToken(r, text)
	if err != nil {
		return fmt.Errorf("%w: %w", httpapi.ErrNoToken, err)
	}
	from.caller = cmp.Or(token.NameOf(who.Client), "token "+token.ID)
	isFromSite := isSiteRequest(token, right)
	open := openRequest{token: token.ID, isFromSite: isFromSite}
	// A poll of the table also tests for this right, and must not count as a forbidden upload.
	if right == httpapi.RightDeliver && slices.ContainsFunc(scopesFor(right, cluster), token.May) {
		open.deliversTo = cluster
	}
	if err := c.admitToken(r, open); err != nil {
		return fmt.Errorf("%w: %w", httpapi.ErrNoToken, err)
	}
	if err := c.network.SiteErr(); err != nil && isFromSite {
		return err
	}
	table, _ := c.network.Table()
	if token = withoutWithdrawn(token, table); text != "" {
		from.token = token
	}
	if actsAsNode := right == httpapi.RightNode || right == httpapi.RightCollect; actsAsNode && who.Client != "" {
		if err := checkDevice(table, token.ID, who.Client); err != nil {
			return err
		}
	}
	if right == httpapi.RightNode && who.Client != "" && who.Client == cluster {
		return nil
	}
	if !slices.ContainsFunc(scopesFor(right, cluster), token.May) && (cluster != "" || right != httpapi.RightFollow) {
		return message.Errorf("%w: the scopes of token %s (%s) do not permit this request; %s",
			httpapi.ErrForbidden, token.ID, strings.Join(token.Scopes, ", "), neededScope(right, cluster))
	}
	return nil
}

// isSiteRequest reports whether the holder of a token wants to exchange files or to follow the table. Operators and
// monitors may read the table of a member that serves no sites.
func isSiteRequest(token keyring.Token, right httpapi.Right) bool {
	switch right {
	case httpapi.RightDeliver, httpapi.RightCollect, httpapi.RightNode:
		return true
	case httpapi.RightFollow:
		return !token.May(keyring.ScopeAdmin) && !token.May(keyring.ScopeRead)
	}
	return false
}

// neededScope says which scopes grant a right. It names admin only if no narrower scope does.
func neededScope(right httpapi.Right, cluster string) message.Text {
	scopes := scopesFor(right, cluster)
	if len(scopes) == 0 {
		return message.Of("no scope does, because the request is reserved for nodes")
	}
	if len(scopes) > 1 {
		scopes = scopes[1:]
	}
	text := "it needs the scope " + strings.Join(scopes, " or ")
	if right == httpapi.RightRead || right == httpapi.RightOperate { // a node's status has its own remedy for the other rights
		return message.Format("%s; use a member's own token, or create a token with %s on a member", text, newToken())
	}
	return message.Of(text)
}

// newToken mentions the command that creates a token. The caller that lacks a token may be on any machine.
func newToken() message.Subject { return message.Run("token new").Mention() }

// scopesFor returns the token scopes that each grant a right, starting with admin.
func scopesFor(right httpapi.Right, cluster string) []string {
	send := keyring.ScopeSend + cmp.Or(cluster, "*")
	collect := keyring.ScopeCollect + cmp.Or(cluster, "*")
	switch right {
	case httpapi.RightDeliver:
		return []string{keyring.ScopeAdmin, send}
	case httpapi.RightCollect:
		return []string{keyring.ScopeAdmin, collect}
	case httpapi.RightFollow:
		return []string{keyring.ScopeAdmin, keyring.ScopeRead, send, collect}
	case httpapi.RightRead:
		return []string{keyring.ScopeAdmin, keyring.ScopeRead}
	case httpapi.RightOperate, httpapi.RightLegacy:
		return []string{keyring.ScopeAdmin}
	}
	return nil // no token grants a node's own rights
}

// authorizePlain authorizes a request without a token by its source address.
func (c *Control) authorizePlain(r *http.Request, right httpapi.Right) error {
	if r.TLS == nil && c.guard.Rules().Plain {
		c.countPlain(r)
		return nil
	}
	if r.TLS == nil && c.guard.IsPlainFrom(r.RemoteAddr) {
		if isPlainRight(right) {
			c.countPlain(r)
			return nil
		}
		return fmt.Errorf("%w: your address is in plain_from, but this request needs a token", httpapi.ErrForbidden)
	}
	remedy := message.Format("ask an administrator of the network to create one with %s on a member", newToken())
	if r.TLS != nil {
		return message.Errorf("%w: %s", httpapi.ErrNoToken, remedy)
	}
	if c.client == nil && ipOf(r.RemoteAddr).IsLoopback() { // other machines do not learn the name of the node's user
		remedy = message.Format("run the command %s, or ask for a token from %s, which must also run %[1]s", asNodeUser(), newToken())
	}
	return message.Errorf("%w: this node requires https:// and a token; %s", httpapi.ErrNoToken, remedy)
}

// isPlainRight reports whether plain_from grants a right.
func isPlainRight(right httpapi.Right) bool { return onlyReads(right) || right == httpapi.RightLegacy }

// countPlain counts a request once, however many rights it needs.
func (c *Control) countPlain(r *http.Request) {
	if from := peerOf(r.Context()); from.plain != r {
		from.plain = r
		c.guard.RecordPlain(r.RemoteAddr, time.Now())
	}
}

// tokenOf returns a request's Bearer token, or its Basic password, which browsers and curl -u send.
func tokenOf(r *http.Request) string {
	if _, password, ok := r.BasicAuth(); ok {
		return password
	}
	kind, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if strings.EqualFold(kind, "Bearer") {
		return strings.TrimSpace(token)
	}
	return ""
}

// callerToken returns the caller's permissions, from its token or else from its client certificate.
func (c *Control) callerToken(r *http.Request, text string) (token keyring.Token, err error) {
	from := peerOf(r.Context())
	if text != "" {
		token, err = c.guard.CheckToken(text, c.guard.Now())
		from.token = token
		from.signed = token
		from.key = token.Key
		return token, err
	}
	if token, err = keyring.Granted(r.TLS, c.guard.Now()); err != nil {
		from.abort() // the next connection will present a renewed certificate
	}
	return token, err
}

// errRevoked is returned for a revoked token.
var errRevoked = errors.New("the token was revoked")

// isRevoked reports whether the node's table lists a token as revoked, or an earlier table of a site did.
func (c *Control) isRevoked(id string) bool {
	table, _ := c.network.Table()
	return table.IsRevoked(id) || c.revocations.has(id)
}

// admitToken rejects a revoked token. It tracks the request first, so that either the checks see a
// concurrent revocation or withdrawal, or TokenLoop sees the request.
func (c *Control) admitToken(r *http.Request, open openRequest) error {
	c.requests.add(r, open)
	if c.isRevoked(open.token) {
		return fmt.Errorf("%w: %s", errRevoked, open.token)
	}
	return nil
}

// isTokenExposed reports whether a request arrived unencrypted from an untrusted address. Loopback is
// trusted, because a local proxy may have terminated TLS.
func (c *Control) isTokenExposed(r *http.Request) bool {
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	local := err == nil && from.Addr().Unmap().IsLoopback()
	return r.TLS == nil && !local && !c.guard.Rules().Plain && !c.guard.IsPlainFrom(r.RemoteAddr)
}

// usesRemovedKey reports whether a request was authenticated by a network key that has been removed.
func (c *Control) usesRemovedKey(r *http.Request, _ openRequest) bool {
	if c.guard.PeerOf(r.TLS) != (keyring.Peer{}) {
		return false
	}
	_, err := c.guard.CheckToken(tokenOf(r), c.guard.Now())
	return errors.Is(err, keyring.ErrTokenKey) || errors.Is(err, keyring.ErrShortToken) || tokenOf(r) == ""
}

// AuthorizeForward decides whether the node may forward a write request to another node, which would
// see this node as the caller. ctx is the context of that request.
//
// The admin API of a client node verifies no token of the network, so the node must not forward changes under its own
// token. Likewise, an insecure member with a network key does not forward unauthenticated changes,
// because the other members may already require authentication.
func (c *Control) AuthorizeForward(ctx context.Context, node string) error {
	if c.client != nil {
		return fmt.Errorf("%w: a client node does not forward changes; send the request to node %s directly", httpapi.ErrClientOnly, node)
	}
	if c.guard != nil && peerOf(ctx).caller == "" {
		return message.Errorf("%w: this node forwards changes only for callers with a token; create one with %s, or send the request to node %s directly",
			httpapi.ErrNoToken, newToken(), node)
	}
	return nil
}

// Identify returns the credentials of a request that [Control.Authorize] has accepted. The result is empty
// for a member and in an open network.
func (c *Control) Identify(r *http.Request) httpapi.Caller {
	if c.guard == nil {
		return httpapi.Caller{}
	}
	token := peerOf(r.Context()).token
	node := c.guard.PeerOf(r.TLS).Client
	caller := httpapi.Caller{Node: node, Site: token.NameOf(node), Token: token.ID, Expires: token.Expires, Revision: token.Revision}
	if token.IsForWorkers() {
		caller.WorkerOf = token.Holder
	}
	if token.ID != "" {
		caller.Key = token.Key.String()
	}
	if signed := peerOf(r.Context()).signed; signed.Revision > 0 {
		table, _ := c.network.Table()
		if grant, _ := table.Grant(signed.ID); hasOtherRights(signed, grant) {
			caller.Rights = new(rightsIn(signed))
		}
	}
	if token.May(keyring.ScopeAdmin) {
		caller.Collects = []string{httpapi.EveryCluster}
	}
	for _, scope := range token.Scopes {
		if cluster, found := strings.CutPrefix(scope, keyring.ScopeCollect); found {
			caller.Collects = append(caller.Collects, cluster)
		}
		if _, cluster, found := strings.Cut(scope, ":"); found && cluster != "*" {
			caller.Clusters = append(caller.Clusters, cluster)
		}
	}
	return caller
}

// Sender returns the credentials of an upload that [Control.AuthorizeUpload] has accepted.
func (c *Control) Sender(r *http.Request) spool.Sender {
	if c.isOtherUser(r) {
		return spool.Sender{Proof: spool.ProofNone}
	}
	if c.guard == nil {
		return spool.Sender{Proof: spool.ProofUnavailable}
	}
	from := peerOf(r.Context())
	who := c.guard.PeerOf(r.TLS)
	token := from.token
	switch {
	case who.Member:
		return spool.Sender{Proof: spool.ProofMember}
	case token.ID == "" && who.Client == "":
		return spool.Sender{Proof: spool.ProofNone}
	case token.ID == "":
		token, _ = keyring.Granted(r.TLS, time.Time{}) // Authorize has checked the expiry
	}
	return spool.Sender{Proof: spool.ProofToken, Token: token.ID, Name: token.NameOf(who.Client), Node: who.Client}
}

// MayCollect reports whether the sender of an authorized upload may also receive the files of a cluster. Unlike
// [Control.Authorize], it accepts a certificate, with which a site sends to other sites.
func (c *Control) MayCollect(r *http.Request, cluster string) bool {
	if c.guard == nil {
		return !c.isOtherUser(r)
	}
	who := c.guard.PeerOf(r.TLS)
	token := peerOf(r.Context()).token
	switch {
	case who.Member:
		return true
	case token.ID != "":
		return token.MayCollect(cluster)
	case who.Client == "":
		return r.TLS == nil && c.guard.Rules().Plain
	}
	table, _ := c.network.Table()
	return withoutWithdrawn(keyring.GrantedToCollect(r.TLS), table).MayCollect(cluster)
}
