package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/datadir"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

const (
	// certifyEvery is how often a client node renews its certificate, which is valid for a month.
	// The node thus learns of a new network key long before the old one is removed.
	certifyEvery = time.Hour
	// The bounds of the backoff after a failed renewal.
	certifyPauseMin = 100 * time.Millisecond
	certifyPauseMax = 30 * time.Second
)

// clientCredentials is what a client node of a closed network holds instead of the network key: a
// token, and the certificate that a member issued for it. Safe for concurrent use.
type clientCredentials struct {
	*keyring.Identity
	file string // <data_dir>/client.json; lets the node receive after a start without members
	key  keyring.ClientKey
	log  *slog.Logger

	again   chan struct{} // capacity 1: the token may have changed
	inForce atomic.Pointer[ownToken]

	mu    sync.Mutex // guards the fields below
	token string
	got   keyring.Credentials
	why   error // why the last renewal failed
}

// ownToken is a client node's current token, and when its token or certificate last changed.
type ownToken struct {
	token keyring.Token
	since time.Time
}

// install activates a token and its credentials. After an error nothing has changed.
func (cc *clientCredentials) install(text string, c keyring.Credentials) error {
	token, err := cc.UseToken(text, cc.key, c)
	if err == nil {
		cc.inForce.Store(&ownToken{token, time.Now()})
	}
	return err
}

// clientFile is the content of client.json.
type clientFile struct {
	Key         []byte              `json:"key"`
	Credentials keyring.Credentials `json:"credentials"`
}

// openClientCredentials loads the saved credentials or generates a key pair. The node's id is
// derived from that key pair.
func openClientCredentials(c config.Config, id *datadir.Keeper, log *slog.Logger) (*clientCredentials, error) {
	cc := &clientCredentials{
		Identity: new(keyring.Identity), file: filepath.Join(c.DataDir, datadir.ClientFile), log: log.With("component", "security"),
		token: string(c.Security.Token), again: make(chan struct{}, 1), why: errors.New("no member has answered yet"),
	}
	raw, err := os.ReadFile(cc.file)
	var saved clientFile
	switch {
	case errors.Is(err, fs.ErrNotExist):
		cc.key = keyring.NewClientKey()
		err = cc.save()
	case err == nil:
		if err = json.Unmarshal(raw, &saved); err == nil {
			cc.key, err = keyring.ParseClientKey(saved.Key)
		}
	}
	if err == nil {
		err = cc.install(cc.token, saved.Credentials)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w; restore it, or remove it to be another node, whose collectors have to be removed from the network first", cc.file, err)
	}
	cc.got = saved.Credentials
	return cc, id.Become(cc.key.ID())
}

func (cc *clientCredentials) save() error {
	raw, err := json.Marshal(clientFile{cc.key.Secret(), cc.got})
	if err != nil {
		return err
	}
	return datadir.WriteSecret(cc.file, string(raw))
}

// use replaces the token and triggers a certificate renewal.
func (cc *clientCredentials) use(token string) {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	if err := cc.install(token, cc.got); err != nil {
		cc.log.Error("the new token is of no use, the old one stays", "err", err)
		return
	}
	cc.token = token
	select {
	case cc.again <- struct{}{}:
	default:
	}
}

// show returns the token to send to address, or "" unless the address is a member's. Other nodes see
// only the certificate, because the token would let them impersonate this node.
func (cc *clientCredentials) show(address string) string {
	if node, _ := httpapi.CutAddress(address); node != "" {
		return ""
	}
	cc.mu.Lock()
	defer cc.mu.Unlock()
	return cc.token
}

// unproved returns why the node has no valid certificate, or nil if it has one.
func (cc *clientCredentials) unproved() error {
	if cc.HasCertificate(time.Now()) {
		return nil
	}
	cc.mu.Lock()
	defer cc.mu.Unlock()
	return fmt.Errorf("this node has no certificate: %w", cc.why)
}

// ask requests a certificate from a member. After an error the node keeps its current certificate.
func (cc *clientCredentials) ask(ctx context.Context, server *httpapi.Client) error {
	var got keyring.Credentials
	err := server.Certificate(ctx, cc.key.Public(), &got)
	cc.mu.Lock()
	defer cc.mu.Unlock()
	if err == nil {
		err = cc.install(cc.token, got)
	}
	if cc.why = err; err != nil {
		return err
	}
	server.Close() // its connections do not use the new certificate
	cc.got = got
	if err := cc.save(); err != nil {
		cc.log.Warn("the certificate can't be kept for the next start", "err", err)
	}
	return nil
}

// certifyLoop renews the certificate of a client node.
func (n *Node) certifyLoop() {
	pause := certifyPauseMin
	for {
		wait := certifyEvery
		if err := n.network.AtServer(n.life, n.client.ask); err != nil {
			wait, pause = pause, min(2*pause, certifyPauseMax)
		} else {
			pause = certifyPauseMin
			n.guard.Cut() // close connections authenticated by a removed network key
		}
		timer := time.NewTimer(wait)
		select {
		case <-n.life.Done():
			timer.Stop()
			return
		case <-n.client.again:
			timer.Stop()
		case <-timer.C:
		}
	}
}

// openClient sets up token-based security for a client node of a closed network.
func (n *Node) openClient() (err error) {
	if n.client, err = openClientCredentials(n.cfg, n.id, n.log); err == nil {
		n.guard = n.newGuard(n.client.Identity)
	}
	return err
}

// reloadClient applies the security rules and the token of a new configuration.
func (n *Node) reloadClient(next config.Config) {
	if n.client == nil || next.Security.Token == "" {
		return
	}
	n.client.use(string(next.Security.Token))
	n.guard.SetRules(rulesOf(next))
}

// adminGuard returns the guard and the authorization function for the admin API. A client node has
// no network key to secure the API with, so it gets neither.
func (n *Node) adminGuard() (*keyring.Guard, httpapi.Authorize) {
	if n.client != nil {
		return nil, nil
	}
	return n.guard, n.authorize
}

// Unproved implements network.Host.
func (h host) Unproved() error {
	if h.client == nil {
		return nil
	}
	return h.client.unproved()
}

// ShownToken implements network.Host.
func (h host) ShownToken(ctx context.Context) string { return peerOf(ctx).token.ID }

// certifier returns the function that issues credentials to client nodes, or nil if this node has no
// network key.
func (n *Node) certifier() func(ctx context.Context, key []byte) (any, error) {
	if n.guard == nil || n.client != nil {
		return nil
	}
	return func(ctx context.Context, key []byte) (any, error) {
		token := peerOf(ctx).token
		if token.ID == "" {
			return nil, errors.New("only who shows a token gets a certificate")
		}
		return n.guard.Ring().Issue(key, token, time.Now())
	}
}

// dialNode opens a mutually authenticated connection to a member, or to the node named in an address
// from httpapi.AddressOf.
func (n *Node) dialNode(ctx context.Context, address string, dial httpapi.Dial) (net.Conn, error) {
	node, hostPort := httpapi.CutAddress(address)
	open := func(ctx context.Context) (net.Conn, error) { return dial(ctx, hostPort) }
	name := keyring.NameOf(node)
	if name == "" {
		return n.dialPlain(ctx, open)
	}
	if node != "" && n.client != nil {
		if err := n.client.unproved(); err != nil {
			return nil, err
		}
	}
	conn, err := n.guard.DialNamed(ctx, hostPort, name, open)
	switch {
	case errors.Is(err, keyring.ErrPlain) && n.cfg.Kind() == config.KindStatic:
		return n.dialPlain(ctx, open) // a static table does not mark Node.js collectors
	case errors.Is(err, keyring.ErrRevoked), errors.Is(err, keyring.ErrEnded):
		return nil, fmt.Errorf("%w: %w", httpapi.ErrTokenOver, err)
	case err == nil && node != "":
		if err := n.checkReceiver(conn, node, hostPort); err != nil {
			_ = conn.Close() // no request was sent
			return nil, err
		}
	}
	return conn, err
}

// dialPlain opens an unencrypted connection to a Node.js collector.
func (n *Node) dialPlain(ctx context.Context, open keyring.Dialer) (net.Conn, error) {
	conn, err := open(ctx)
	if err == nil && !n.guard.MayGoOn(conn) {
		_ = conn.Close() // no request was sent
		return nil, fmt.Errorf("%s: %w", conn.RemoteAddr(), httpapi.ErrPlainOnly)
	}
	return conn, err
}

// shownBy returns the caller's permissions, from its token or else from its client certificate.
func (n *Node) shownBy(r *http.Request, text string) (token keyring.Token, err error) {
	from := peerOf(r.Context())
	if text != "" {
		token, err = n.guard.CheckToken(text, time.Now())
		from.token = token
		return token, err
	}
	if token, err = keyring.Granted(r.TLS, time.Now()); err != nil {
		from.cut() // the next connection will present a renewed certificate
	}
	return token, err
}
