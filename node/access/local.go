package access

import (
	"crypto/rand"
	"crypto/subtle"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// This file has the rules of a node that cannot verify tokens: a site, or a node of a network without a network key.

// authorizeLocal authorizes a request to the admin API of such a node. Every local user may read the metrics. Any other
// request needs the local secret, the node's own user or root, or an exception in the configuration.
func (c *Control) authorizeLocal(r *http.Request, right httpapi.Right) error {
	rules := c.rules()
	if rules.Plain || c.secret.isIn(r) || readsOwnMetrics(r, right) {
		return nil
	}
	if rules.IsPlainFrom(r.RemoteAddr) && isPlainRight(right) {
		return nil
	}
	user := c.userOf(r)
	reason := user.check()
	if reason == nil {
		return nil
	}
	if r.URL.Path != "/readyz" { // a probe asks only whether it may show details
		c.rejections.recordUser(c.log, reason, remedyOtherUsers, "path", r.URL.Path)
	}
	switch {
	case r.URL.Path == "/":
		return message.Errorf("%w: this page needs a login; run %s on the node %s for a link", httpapi.ErrForbidden, message.Run("page").Mention(), asNodeUser())
	case user.err != nil:
		return fmt.Errorf("%w: %v, so the request needs %s; %s", httpapi.ErrForbidden, reason, c.secret.explain(), remedyOtherUsers)
	}
	return fmt.Errorf("%w: this node serves only its own user and root, but %v; run the command %s; %s",
		httpapi.ErrForbidden, reason, asNodeUser(), remedyOtherUsers)
}

// asNodeUser completes "run the command", so that the command can read the node's data directory.
func asNodeUser() string {
	return message.BySystem(asUser(userdb.OwnName()), "as administrator or as the node's user")
}

// asUser names sudo only for the users as whom no operator logs in.
func asUser(name string) string {
	if name == "root" || name == "bucket-relay" {
		return "with sudo"
	}
	return "as the user " + name
}

const remedyOtherUsers = "to serve other users, the node needs plain_from or `insecure: true`"

// readsOwnMetrics reports whether a request reads the metrics of this node, and of no other node.
func readsOwnMetrics(r *http.Request, right httpapi.Right) bool {
	return right == httpapi.RightRead && r.URL.Path == "/metrics" && !r.URL.Query().Has("node")
}

// userOf returns the owner of a request's connection. It asks the kernel until it has an answer, so a passing error does
// not last as long as the connection.
func (c *Control) userOf(r *http.Request) localUser {
	from := peerOf(r.Context())
	if from.user != nil {
		return *from.user
	}
	user := userOf(c.cfg.Machine.Stack().ClientUser(dial.SocketOf(from.Conn)))
	if user.err == nil {
		from.user = &user
	}
	return user
}

// rules returns the exceptions in the node's configuration.
func (c *Control) rules() keyring.Rules {
	if c.guard != nil {
		return c.guard.Rules()
	}
	return *c.keylessRules.Load()
}

// IsLocalOnly reports whether the admin API has no TLS and serves only this machine, unless a site is insecure.
func (c *Control) IsLocalOnly() bool { return c.secret != nil }

// LocalOnly returns the authorization function for the admin API of a site with a token. Other machines reach only the
// routes that need no right, such as the probes. A change needs the local secret, and thus access to the data directory,
// as on a member. `insecure: true` admits all clients. listening is the address of the API's listener.
func (c *Control) LocalOnly(listening net.Addr) httpapi.Authorize {
	bound := ipOf(listening.String())
	return func(r *http.Request, right httpapi.Right, _ string) error {
		to, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
		switch {
		case c.guard.Rules().Plain:
			return nil
		case !ok || !isLocal(ipOf(r.RemoteAddr), ipOf(to.String()), bound):
			return fmt.Errorf("%w: a site answers only /healthz and /readyz for other machines; "+
				"run the command on the site, or on a member with --site", httpapi.ErrForbidden)
		case onlyReads(right), c.secret.isIn(r):
			return c.authorizeLocal(r, right)
		}
		return fmt.Errorf("%w: a change on this site needs %s", httpapi.ErrForbidden, c.secret.explain())
	}
}

// onlyReads reports whether a right changes nothing through the admin API. There, RightDeliver only selects the
// clusters that a view of the table shows to a sender.
func onlyReads(right httpapi.Right) bool {
	return right == httpapi.RightRead || right == httpapi.RightFollow || right == httpapi.RightDeliver
}

// isLocal reports whether a connection comes from a program on this machine. A local source address is not
// enough, because the proxy of a service mesh forwards other machines' requests to the pod's address. A listener
// that is bound to one address cannot be reached through loopback, so it accepts that address.
func isLocal(from, to, bound netip.Addr) bool {
	usesLoopback := from.IsLoopback() && to.IsLoopback()
	isFromBoundAddress := from.IsValid() && from == bound
	return bound.IsLoopback() || usesLoopback || isFromBoundAddress
}

func ipOf(address string) netip.Addr {
	at, _ := netip.ParseAddrPort(address) // the zero address is not local
	return at.Addr().Unmap()
}

// localSecret is the secret with which a command proves that it can read the node's data directory. The node has no
// network key to sign a token with, so the secret is random.
//
// The secret travels unencrypted, and another user may listen on the node's port while the node is stopped. Each start
// therefore replaces the secret.
type localSecret struct {
	path     string
	file     *datadir.File
	current  string
	previous string // valid only while a full disk keeps it in the file
}

// openLocalSecret writes a new secret to the data directory.
func openLocalSecret(cfg Config) (*localSecret, error) {
	path := filepath.Join(cfg.DataDir, datadir.LocalTokenFile)
	previous, _ := os.ReadFile(path) // it is missing at the first start
	t := &localSecret{path: path, file: datadir.NewSecretFile(path), current: rand.Text(), previous: strings.TrimSpace(string(previous))}
	return t, cfg.Identity.Backlog().Write(t.file, []byte(t.current+"\n"))
}

// explain names the secret, and says how a command gets it.
func (t *localSecret) explain() string {
	return fmt.Sprintf("the token in %s; run the command %s, and set BUCKET_RELAY_DATA_DIR if that directory is not the default",
		t.path, asNodeUser())
}

// isIn reports whether a request has the secret.
func (t *localSecret) isIn(r *http.Request) bool {
	text, found := strings.CutPrefix(r.Header.Get("Authorization"), httpapi.LocalScheme)
	if !found {
		text = tokenOf(r)
	}
	equals := func(secret string) bool {
		return secret != "" && subtle.ConstantTimeCompare([]byte(text), []byte(secret)) == 1
	}
	return equals(t.current) || (equals(t.previous) && !t.file.Written())
}
