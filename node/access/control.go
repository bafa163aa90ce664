package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

// Config configures a Control.
type Config struct {
	Name    string // the node's name, recorded as the holder of its local token
	DataDir string // holds the local token or the client credentials
	// HostNames are the names and addresses for the node's certificate, besides the machine's own.
	HostNames []string
	Machine   *dial.Machine   // on which the node runs
	Static    bool            // the network is static, so it keeps no token records
	Servers   []string        // a client node's servers, for messages
	Identity  *datadir.Keeper // has the backlog of writes; a client node derives its id from its key pair
	Settings  Settings
	Logger    *slog.Logger // required
}

// Settings are the parts of a Config that a reload can change.
type Settings struct {
	Security config.Security
	Insecure bool // accept unencrypted requests from any client
}

func (s Settings) rules() keyring.Rules {
	return keyring.Rules{Plain: s.Insecure, From: s.Security.PlainFrom}
}

// Network is the part of the node's network that a Control uses.
type Network interface {
	// Table returns the table, and a channel that is closed when it changes.
	Table() (fsm.Table, <-chan struct{})
	// Records returns an error unless the node is a running member.
	Records() (Records, error)
	// SiteErr returns why the node must not serve sites, or nil. The channel of Table signals a change.
	SiteErr() error
	// TellKeys announces the ids of the node's network keys to the other members.
	TellKeys()
	// Reconnect ends the backoffs of requests to the network, and repeats them with the current credentials.
	Reconnect()
}

// Control holds a node's credentials, and authorizes and tracks its requests. Safe for concurrent use.
type Control struct {
	cfg         Config
	log         *slog.Logger
	network     Network
	guard       *keyring.Guard     // nil in an open network
	client      *clientCredentials // nil unless the node has a token instead of the network key
	revocations *knownRevocations  // nil if client is
	secret      *localSecret       // nil on a node with a network key, and on an insecure node without a token
	requests    openRequests
	localToken  *datadir.File
	run         *httpapi.Run // nil unless the node is a client

	keylessRules atomic.Pointer[keyring.Rules] // the rules while guard is nil
	rejections   rejectionLog                  // of local users
	refusals     rejectionLog                  // of second machines
}

// Open loads or creates the node's credentials. The caller must call [Control.Attach] before the
// first connection. Open starts no goroutine, and a Control needs no closing.
func Open(cfg Config) (_ *Control, err error) {
	c := &Control{cfg: cfg, log: cfg.Logger, localToken: datadir.NewSecretFile(filepath.Join(cfg.DataDir, datadir.TokenFile))}
	if len(cfg.Servers) > 0 {
		c.run = httpapi.NewRun()
	}
	switch security := cfg.Settings.Security; {
	case security.Keys != nil:
		c.guard = c.newGuard(keyring.NewMember(security.Keys, hostsOf(cfg.Machine, cfg.HostNames)))
		c.guard.UseCertificate(security.HTTPS.Certificate)
	case security.Token != "":
		c.client, err = openClientCredentials(cfg)
		if err != nil {
			return nil, err
		}
		c.revocations, err = openKnownRevocations(cfg)
		if err != nil {
			return nil, err
		}
		c.guard = c.newGuard(c.client.Identity)
	}
	c.keylessRules.Store(new(cfg.Settings.rules()))
	if err := cmp.Or(c.openSecret(), c.writeLocalToken()); err != nil {
		return nil, fmt.Errorf("data_dir: %w", err)
	}
	return c, nil
}

// openSecret writes the local secret, if the node needs one.
func (c *Control) openSecret() (err error) {
	if c.client != nil || c.isKeyless() {
		c.secret, err = openLocalSecret(c.cfg)
	}
	return err
}

// isKeyless reports whether only the local user identifies the node's peers.
func (c *Control) isKeyless() bool { return c.guard == nil && !c.cfg.Settings.Insecure }

// Attach completes the construction. It is separate from Open because the network is built with
// the Control's guard and outgoing credentials.
func (c *Control) Attach(n Network) { c.network = n }

// Guard returns the guard of the node's connections, or nil in an open network.
func (c *Control) Guard() *keyring.Guard { return c.guard }

// Admin returns the guard and the authorization function for the admin API. A client node has no
// network key to secure the API with, so it gets neither; see [Control.LocalOnly]. An insecure node without a network
// key needs neither.
func (c *Control) Admin() (*keyring.Guard, httpapi.Authorize) {
	admitsAll := c.guard == nil && c.cfg.Settings.Insecure
	if c.client != nil || admitsAll {
		return nil, nil
	}
	return c.guard, c.Authorize
}

// UsesToken reports whether the node is a client node that has a token instead of the network key.
func (c *Control) UsesToken() bool { return c.client != nil }

// OwnToken returns the token of a client node, and a channel that is closed when another token has taken effect.
// A token from a member is on disk by then. On other nodes, the token is empty and the channel is nil.
func (c *Control) OwnToken() (keyring.Token, <-chan struct{}) {
	if c.client == nil {
		return keyring.Token{}, nil
	}
	own := c.client.current.Load()
	return own.token, own.replaced
}

// MaySend reports whether the node's own token permits sending to a cluster. It returns true on a
// node that has no token.
func (c *Control) MaySend(cluster string) bool {
	return c.client == nil || slices.ContainsFunc(scopesFor(httpapi.RightDeliver, cluster), c.client.current.Load().token.May)
}

// CertificateErr returns why a client node has no valid certificate. It returns nil if the node has
// one or needs none.
func (c *Control) CertificateErr() error {
	if c.client == nil {
		return nil
	}
	return c.client.certificateErr()
}

// UnsavedKey returns an error while a client node's key pair exists only in memory. The node must
// not register a collector until then, because it would have another id after a restart.
func (c *Control) UnsavedKey() error {
	if c.client == nil || !c.client.isNew || c.client.file.Written() {
		return nil
	}
	return fmt.Errorf("the node's new key pair is not saved yet: %w", cmp.Or(c.client.file.Err(), datadir.ErrStalled))
}

// InsecureWarning returns a warning if the node accepts unencrypted requests from any client, and
// "" otherwise.
func (c *Control) InsecureWarning() string {
	switch {
	case c.guard == nil && c.cfg.Settings.Insecure:
		return "insecure: any client that can reach this node can read its status, send files and administer it"
	case c.guard != nil && c.guard.Rules().Plain:
		return "insecure: clients without the network key are still accepted; remove `insecure: true` and reload " +
			"when all members have the network key and no more unencrypted requests arrive"
	}
	return ""
}

// Reload applies new network keys, a new token and new rules. Turning the network key or the token
// on or off needs a restart.
func (c *Control) Reload(next Settings) {
	c.keylessRules.Store(&keyring.Rules{Plain: c.cfg.Settings.Insecure, From: next.Security.PlainFrom})
	if c.guard != nil && next.Security.Keys != nil {
		c.guard.SetRules(next.rules())
		c.guard.Use(next.Security.Keys)
		c.guard.UseCertificate(next.Security.HTTPS.Certificate)
		c.requests.abort(c.usesRemovedKey)
		c.network.TellKeys()
		c.renewLocalToken()
	}
	if c.client != nil && next.Security.Token != "" {
		c.client.setFallback(string(next.Security.TokenInFile))
		c.client.setTokenPath(next.Security.TokenFile)
		c.client.setToken(string(next.Security.Token))
		c.guard.SetRules(next.rules())
	}
	c.network.Reconnect()
}

// TokenLoop renews the token for local commands and aborts requests that use a revoked token or a withdrawn
// right, until ctx ends. In an open network it returns immediately.
func (c *Control) TokenLoop(ctx context.Context) {
	if c.guard == nil {
		return
	}
	tick := time.NewTicker(localTokenRenewal)
	defer tick.Stop()
	var revoked []string
	var recorded *[]string // nil until the node has a table
	var grants []fsm.Grant
	for {
		table, changed := c.network.Table()
		if !slices.Equal(table.Revoked, revoked) {
			revoked = table.Revoked
			c.guard.Cut()
			c.requests.abort(func(_ *http.Request, open openRequest) bool { return c.isRevoked(open.token) })
		}
		if isRecorded := recorded != nil && slices.Equal(table.Revoked, *recorded); !isRecorded && table.Index > 0 {
			recorded = &table.Revoked
			if err := c.revocations.record(table, time.Now()); err != nil {
				c.log.Warn("cannot save the revoked tokens; this node would not notice if a restore undid a revocation", "err", err)
			}
		}
		if !slices.EqualFunc(table.Grants, grants, fsm.Grant.Equal) {
			grants = table.Grants
			c.abortWithdrawn(table)
		}
		if c.network.SiteErr() != nil {
			c.requests.abort(func(_ *http.Request, open openRequest) bool { return open.isFromSite })
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-tick.C:
			c.renewLocalToken()
		}
	}
}

// newGuard returns the guard that authenticates the connections of a node with identity i.
func (c *Control) newGuard(i *keyring.Identity) *keyring.Guard {
	// Attach precedes the first connection
	return keyring.NewGuard(i, c.cfg.Settings.rules(), c.isRevoked, c.log.With("component", "security"))
}

const (
	localTokenLifetime = 30 * 24 * time.Hour
	localTokenRenewal  = 24 * time.Hour
)

// writeLocalToken writes a token for local commands to the data directory. It removes the token if the
// node has no network key. On a full disk the previous token stays until the new one can be written.
func (c *Control) writeLocalToken() error {
	if c.guard == nil || c.client != nil {
		err := os.Remove(filepath.Join(c.cfg.DataDir, datadir.TokenFile))
		if !errors.Is(err, fs.ErrNotExist) && !datadir.IsFull(err) { // on btrfs, a removal needs space too
			return err
		}
		return nil
	}
	now := time.Now()
	token := keyring.Token{Scopes: []string{keyring.ScopeAdmin}, Made: now, Expires: now.Add(localTokenLifetime), Holder: c.cfg.Name}
	return c.cfg.Identity.Backlog().Write(c.localToken, []byte(c.guard.Ring().Sign(&token, keyring.KeyID{})+"\n"))
}

func (c *Control) renewLocalToken() {
	if err := c.writeLocalToken(); err != nil {
		c.log.Warn("cannot write the token for local commands", "err", err)
	}
}

// hostsOf returns the names and addresses by which clients may reach the node.
func hostsOf(machine *dial.Machine, configured []string) keyring.Hosts {
	names := append([]string{"localhost"}, configured...)
	if host, err := os.Hostname(); err == nil {
		names = append(names, host)
	}
	h := keyring.Hosts{Addresses: []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback}}
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			h.Addresses = append(h.Addresses, ip)
		} else if name != "" && !slices.Contains(h.Names, name) {
			h.Names = append(h.Names, name)
		}
	}
	for _, ip := range machine.Addrs() {
		h.Addresses = append(h.Addresses, ip.AsSlice())
	}
	return h
}
