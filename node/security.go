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

// security is how a node proves itself, and what it was shown by others.
type security struct {
	guard  *keyring.Guard     // nil in an open network
	client *clientCredentials // nil unless the node has a token in the place of the network key
	shown  shownTokens
}

// newGuard returns what stands at the doors of a node that shows an identity.
func (n *Node) newGuard(i *keyring.Identity) *keyring.Guard {
	revoked := func(token string) bool { return n.network.IsRevoked(token) } // there is a network before any connection
	return keyring.NewGuard(i, rulesOf(n.cfg), revoked, n.log.With("component", "security"))
}

func rulesOf(c config.Config) keyring.Rules {
	return keyring.Rules{Plain: c.Insecure, From: c.Security.PlainFrom}
}

// reloadSecurity takes over keys and rules. A node gets its first key, or loses the last, by a restart.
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

// insecure reports whether the node speaks in plain to whoever does.
func (n *Node) insecure() bool {
	if n.guard == nil {
		return n.cfg.Insecure
	}
	return n.guard.Rules().Plain
}

// hostsOf gathers how people may call the node.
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
	addresses, _ := net.InterfaceAddrs() // without them it is called by its names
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

// keepToken has a token in the data directory for the commands of this machine, as long as the
// node has a network key.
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

// tokenLoop renews that token, and ends what goes on by one that is revoked.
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

// access is what the node's own requests to others need.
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
	from.by, from.token = "", keyring.Token{} // of the request before, maybe of somebody else behind a proxy
	if who.Member {
		from.by = "a member"
		n.shown.add(r, "")
		return nil
	}
	if who.Client == "" && r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
		from.cut() // it was proved by a key that is gone: the next connection may be by another one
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

// scopesFor are the scopes of a token of which each gives a right.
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
	return nil // no token speaks for a node
}

// authorizePlain judges a request without a token by where it comes from.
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

// tokenOf returns the token of a request: that of Bearer, or the password of Basic, which is what
// browsers and curl -u send.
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
