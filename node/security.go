package node

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/datadir"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// security holds a node's credentials and its authenticated requests.
type security struct {
	guard  *keyring.Guard     // nil in an open network
	client *clientCredentials // nil unless the node has a token instead of the network key
	shown  shownTokens
}

// newGuard returns the guard that authenticates the connections of a node with identity i.
func (n *Node) newGuard(i *keyring.Identity) *keyring.Guard {
	revoked := func(token string) bool { return n.network.IsRevoked(token) } // n.network is set before the first connection
	return keyring.NewGuard(i, rulesOf(n.cfg), revoked, n.log.With("component", "security"))
}

func rulesOf(c config.Config) keyring.Rules {
	return keyring.Rules{Plain: c.Insecure, From: c.Security.PlainFrom}
}

// reloadSecurity applies new network keys and security rules. Turning the network key on or off
// needs a restart.
func (n *Node) reloadSecurity(next config.Config) {
	if n.guard == nil || next.Security.Keys == nil {
		return
	}
	n.guard.SetRules(rulesOf(next))
	n.guard.Use(next.Security.Keys)
	n.guard.UseCertificate(next.Security.HTTPS.Certificate)
	n.shown.cut(n.isOfRemovedKey)
	n.network.TellKeys()
	if err := n.keepToken(); err != nil {
		n.log.Warn("the token for the commands of this machine can't be written", "err", err)
	}
}

// insecure reports whether the node accepts unencrypted connections from any client.
func (n *Node) insecure() bool {
	if n.guard == nil {
		return n.cfg.Insecure
	}
	return n.guard.Rules().Plain
}

// hostsOf returns the names and addresses by which clients may reach the node.
func hostsOf(c config.Config) keyring.Hosts {
	names := append([]string{"localhost", c.Name, c.Advertise}, c.HTTPNames...)
	if host, err := os.Hostname(); err == nil {
		names = append(names, host)
	}
	if host, _, err := net.SplitHostPort(c.HTTP); err == nil {
		names = append(names, host) // no interface lists all of 127.0.0.0/8
	}
	h := keyring.Hosts{Addresses: []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback}}
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			h.Addresses = append(h.Addresses, ip)
		} else if name != "" && !slices.Contains(h.Names, name) {
			h.Names = append(h.Names, name)
		}
	}
	addresses, _ := net.InterfaceAddrs() // after an error, the names still work
	for _, a := range addresses {
		if ip, _, err := net.ParseCIDR(a.String()); err == nil {
			h.Addresses = append(h.Addresses, ip)
		}
	}
	return h
}

const (
	ownTokenTime  = 30 * 24 * time.Hour
	ownTokenRenew = 24 * time.Hour
)

// keepToken writes a token for local commands to the data directory. It removes the token if the
// node has no network key.
func (n *Node) keepToken() error {
	path := filepath.Join(n.cfg.DataDir, datadir.TokenFile)
	if n.guard == nil || n.client != nil {
		if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	now := time.Now()
	token := keyring.Token{Scopes: []string{keyring.ScopeAdmin}, Made: now, Expires: now.Add(ownTokenTime), Holder: n.cfg.Name}
	return datadir.WriteSecret(path, n.guard.Ring().Sign(&token, keyring.KeyID{}))
}

// tokenLoop renews the token for local commands and aborts requests that use a revoked token.
func (n *Node) tokenLoop() {
	tick := time.NewTicker(ownTokenRenew)
	defer tick.Stop()
	var revoked []string
	for {
		table, changed := n.network.Table()
		if !slices.Equal(table.Revoked, revoked) {
			revoked = table.Revoked
			n.guard.Cut()
			n.shown.cut(func(_ *http.Request, id string) bool { return n.network.IsRevoked(id) })
		}
		select {
		case <-n.life.Done():
			return
		case <-changed:
		case <-tick.C:
			n.noteConfig(nil)
			if err := n.keepToken(); err != nil {
				n.log.Warn("the token for the commands of this machine can't be written", "err", err)
			}
		}
	}
}

// access returns the credentials for the node's outgoing requests.
func (n *Node) access() httpapi.Access {
	if n.guard == nil {
		return httpapi.Access{}
	}
	access := httpapi.Access{Secure: n.dialNode, MayGoOn: n.guard.MayGoOn}
	if n.client != nil {
		access.Token = n.client.show
	}
	return access
}

// authorize decides whether a request is allowed. It implements [httpapi.Authorize].
func (n *Node) authorize(r *http.Request, right httpapi.Right, cluster string) error {
	err := n.authorizeCaller(r, right, cluster)
	if err == nil && n.client != nil && right == httpapi.RightDeliver {
		return n.client.checkOwnRight(r.Context(), cluster)
	}
	return err
}

// authorizeCaller checks that the sender of a request has a right.
func (n *Node) authorizeCaller(r *http.Request, right httpapi.Right, cluster string) error {
	if n.guard == nil {
		return nil
	}
	from, who := peerOf(r.Context()), n.guard.Who(r.TLS)
	from.by, from.token = "", keyring.Token{} // the previous request may have come from another client of a proxy
	if who.Member {
		from.by = "a member"
		n.shown.add(r, "")
		return nil
	}
	if who.Client == "" && r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
		from.cut() // its network key was removed; a new connection may use another
	}
	text := tokenOf(r)
	if text == "" && who.Client == "" {
		return n.authorizePlain(r, right)
	}
	if n.wasInTheOpen(r) {
		return fmt.Errorf("%w: the token came without encryption, and others may have read it: revoke it, and use https://", httpapi.ErrNoToken)
	}
	token, err := n.shownBy(r, text)
	if err == nil {
		from.by = cmp.Or(token.Holder, "token "+token.ID)
		err = n.admitToken(r, token.ID)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", httpapi.ErrNoToken, err)
	}
	if right == httpapi.RightNode && who.Client != "" && who.Client == cluster {
		return nil
	}
	if !slices.ContainsFunc(scopesFor(right, cluster), token.May) && (cluster != "" || right != httpapi.RightFollow) {
		return fmt.Errorf("%w: token %s has %s, which does not include it", httpapi.ErrForbidden, token.ID, strings.Join(token.Scopes, ", "))
	}
	return nil
}

// scopesFor returns the token scopes that each grant a right.
func scopesFor(right httpapi.Right, cluster string) []string {
	send, collect := keyring.ScopeSend+cmp.Or(cluster, "*"), keyring.ScopeCollect+cmp.Or(cluster, "*")
	switch right {
	case httpapi.RightDeliver:
		return []string{keyring.ScopeAdmin, send}
	case httpapi.RightCollect:
		return []string{keyring.ScopeAdmin, collect}
	case httpapi.RightFollow:
		return []string{keyring.ScopeAdmin, keyring.ScopeRead, send, collect}
	case httpapi.RightRead:
		return []string{keyring.ScopeAdmin, keyring.ScopeRead}
	case httpapi.RightOperate, httpapi.RightOriginal:
		return []string{keyring.ScopeAdmin}
	}
	return nil // no token grants a node's own rights
}

// authorizePlain authorizes a request without a token by its source address.
func (n *Node) authorizePlain(r *http.Request, right httpapi.Right) error {
	if r.TLS == nil && n.guard.Rules().Plain {
		n.notePlain(r)
		return nil
	}
	if r.TLS == nil && n.guard.IsPlainFrom(r.RemoteAddr) {
		switch right {
		case httpapi.RightDeliver, httpapi.RightFollow, httpapi.RightRead, httpapi.RightOriginal:
			n.notePlain(r)
			return nil
		}
		return fmt.Errorf("%w: plain_from lets your address in, but not for this", httpapi.ErrForbidden)
	}
	if r.TLS == nil {
		return fmt.Errorf("%w: this node is closed: use https:// and a token, which 'bucket-relay token new' makes", httpapi.ErrNoToken)
	}
	return fmt.Errorf("%w: 'bucket-relay token new' makes one", httpapi.ErrNoToken)
}

// notePlain counts a request once, however many rights it needs.
func (n *Node) notePlain(r *http.Request) {
	if from := peerOf(r.Context()); from.plain != r {
		from.plain = r
		n.guard.NotePlain(r.RemoteAddr, time.Now())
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
