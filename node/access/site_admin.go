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
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// LocalOnly returns the authorization function for the admin API of a site with a token. A site cannot verify the
// network's tokens, so other machines reach only the routes that need no right, such as the probes. Every local user
// may read the site's state. A change needs the local token, and thus access to the data directory, as on a member.
// `insecure: true` admits all clients. listening is the address of the API's listener.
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
		case onlyReads(right), c.siteToken.isIn(r):
			return nil
		}
		return fmt.Errorf("%w: a change on this site needs the token in %s; run the command %s or as the node's user, "+
			"and set BUCKET_RELAY_DATA_DIR if that directory is not the default", httpapi.ErrForbidden, c.siteToken.path, message.BySystem("with sudo", "as administrator"))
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

// siteLocalToken is the secret with which a command proves that it can read a site's data directory. A site has no
// network key to sign a token with, so the secret is random.
//
// The secret travels unencrypted, and another user may listen on the site's port while the site is stopped. Each start
// therefore replaces the secret.
type siteLocalToken struct {
	path     string
	file     *datadir.File
	current  string
	previous string // valid only while a full disk keeps it in the file
}

// openSiteLocalToken writes a new secret to the data directory.
func openSiteLocalToken(cfg Config) (*siteLocalToken, error) {
	path := filepath.Join(cfg.DataDir, datadir.LocalTokenFile)
	previous, _ := os.ReadFile(path) // it is missing at the first start
	t := &siteLocalToken{path: path, file: datadir.NewSecretFile(path), current: rand.Text(), previous: strings.TrimSpace(string(previous))}
	return t, cfg.Identity.Backlog().Write(t.file, []byte(t.current+"\n"))
}

// isIn reports whether a request has the secret.
func (t *siteLocalToken) isIn(r *http.Request) bool {
	text, found := strings.CutPrefix(r.Header.Get("Authorization"), httpapi.LocalScheme)
	if !found {
		text = tokenOf(r)
	}
	equals := func(secret string) bool {
		return secret != "" && subtle.ConstantTimeCompare([]byte(text), []byte(secret)) == 1
	}
	return equals(t.current) || (equals(t.previous) && !t.file.Written())
}
