package access

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	// renewalInterval is how often a client node renews its certificate, which is valid for a month.
	renewalInterval = 24 * time.Hour
	// keyCheckInterval is how often the node checks the ids of its server's network keys. It renews early
	// if they have changed or are unknown, and thus learns of a new network key long before the old one is
	// removed.
	keyCheckInterval = time.Hour
)

// clientCredentials is what a client node of a closed network holds instead of the network key: a
// token, and the certificate that a member issued for it. Safe for concurrent use.
type clientCredentials struct {
	*keyring.Identity
	backlog *datadir.Backlog
	isNew   bool          // the key pair was generated at this start
	file    *datadir.File // <data_dir>/client.json; lets the node receive after a start without members
	key     keyring.ClientKey
	log     *slog.Logger

	tokenFile *datadir.File // <data_dir>/renewed.token; package config reads it
	unsaved   string        // a token that tokenFile lacks; owned by CertificateLoop
	// lastStored is the token with which the node would start while tokenFile has an error.
	lastStored  atomic.Pointer[keyring.Token]
	wantsNewKey bool // the next request asks for a token of a new network key; owned by CertificateLoop
	// hasLostChanges is from the last response to a certificate request.
	hasLostChanges atomic.Bool

	tokenChanged chan struct{} // capacity 1: the token may have changed
	current      atomic.Pointer[ownToken]

	mu        sync.Mutex // guards the fields below
	token     string
	tokenPath string // the setting network.token_file
	fallback  fallbackToken
	issued    keyring.Credentials
	renewErr  error // why the last renewal failed
}

// ownToken is a client node's current token, and when its token or certificate last changed.
type ownToken struct {
	token    keyring.Token
	since    time.Time
	text     string
	replaced chan struct{} // closed when another token takes effect
}

// install activates a token and its credentials. After an error nothing has changed.
func (cc *clientCredentials) install(text string, c keyring.Credentials) error {
	token, err := cc.UseToken(text, cc.key, c)
	if err != nil {
		return err
	}
	next := &ownToken{token: token, text: text, since: time.Now(), replaced: make(chan struct{})}
	if old := cc.current.Load(); old != nil && old.text == text {
		next.replaced = old.replaced
	} else if old != nil {
		defer close(old.replaced)
	}
	cc.current.Store(next)
	return nil
}

// clientFile is the content of client.json.
type clientFile struct {
	Key         []byte              `json:"key"`
	Credentials keyring.Credentials `json:"credentials"`
}

// openClientCredentials loads the saved credentials or generates a key pair. The node's id is
// derived from that key pair.
func openClientCredentials(c Config) (*clientCredentials, error) {
	path := filepath.Join(c.DataDir, datadir.ClientFile)
	cc := &clientCredentials{
		Identity:     new(keyring.Identity),
		backlog:      c.Identity.Backlog(),
		file:         datadir.NewSecretFile(path),
		log:          c.Logger.With("component", "security"),
		tokenFile:    datadir.NewSecretFile(filepath.Join(c.DataDir, config.RenewedTokenFile)),
		token:        string(c.Settings.Security.Token),
		tokenChanged: make(chan struct{}, 1),
		renewErr:     errors.New("no server has responded yet"),
	}
	cc.setFallback(string(c.Settings.Security.TokenInFile))
	cc.setTokenPath(c.Settings.Security.TokenFile)
	if err := cc.loadOrCreate(path); err != nil {
		return nil, fmt.Errorf("%s: %w; restore the file, or remove this node's inboxes from the network and delete the file to start as a new node", path, err)
	}
	return cc, c.Identity.Become(cc.key.ID())
}

// loadOrCreate installs the private key and the certificate from the file at path. If the file does not exist, it
// creates the file with a new private key.
func (cc *clientCredentials) loadOrCreate(path string) error {
	raw, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		cc.key = keyring.NewClientKey()
		cc.isNew = true
		if err := cc.save(keyring.Credentials{}); err != nil {
			return err
		}
		return cc.install(cc.token, keyring.Credentials{})
	}
	if err != nil {
		return err
	}
	var saved clientFile
	if err := json.Unmarshal(raw, &saved); err != nil {
		return err
	}
	cc.key, err = keyring.ParseClientKey(saved.Key)
	if err != nil {
		return err
	}
	if err := cc.install(cc.token, saved.Credentials); err != nil {
		return err
	}
	cc.issued = saved.Credentials
	return nil
}

// save stores the key pair with its credentials. The caller must not hold mu, which every request needs.
func (cc *clientCredentials) save(issued keyring.Credentials) error {
	raw, err := json.Marshal(clientFile{cc.key.Secret(), issued})
	if err != nil {
		return err
	}
	return cc.backlog.Write(cc.file, append(raw, '\n'))
}

// setToken replaces the token and triggers a certificate renewal.
func (cc *clientCredentials) setToken(token string) {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	token = keyring.TokenInEffect(token, cc.token, cc.Now()) // a renewal may have followed the reading of the file
	if err := cc.install(token, cc.issued); err != nil {
		cc.log.Error("cannot use the new token; the previous one stays in effect", "err", err)
		return
	}
	cc.token = token
	await.Signal(cc.tokenChanged)
}

// tokenFor returns the token to send to address, or "" unless the address is a member's. Other nodes see
// only the certificate, because the token would let them impersonate this node.
func (cc *clientCredentials) tokenFor(address string) string {
	if node, _ := httpapi.CutAddress(address); node != "" {
		return ""
	}
	cc.mu.Lock()
	defer cc.mu.Unlock()
	if cc.fallbackOutlastsLocked() && cc.Now().After(cc.current.Load().token.Expires) {
		return cc.fallback.text // a member responds to it with the next token
	}
	return cc.token
}

// certificateErr returns why the node has no valid certificate, or nil if it has one.
func (cc *clientCredentials) certificateErr() error {
	if cc.HasCertificate(cc.Now()) {
		return nil
	}
	cc.mu.Lock()
	defer cc.mu.Unlock()
	if cc.HasCertificate(cc.Now()) { // a renewal has ended meanwhile
		return nil
	}
	if cc.renewErr != nil {
		return fmt.Errorf("this node has no certificate: %w", cc.renewErr)
	}
	// The last renewal succeeded, so the certificate has expired since then.
	token := cc.current.Load().token
	if cc.Now().Before(token.Expires) {
		return errors.New("this node's certificate has expired according to its clock")
	}
	return httpapi.ProblemOf(fmt.Errorf("%w: the token %s expired at %s",
		httpapi.ErrNoToken, token.ID, token.Expires.UTC().Format(time.RFC3339)))
}

// renew requests a certificate from a member, which may add the next token. After an error the node keeps both.
func (cc *clientCredentials) renew(ctx context.Context, server *httpapi.Client) error {
	got, err := cc.requestCertificate(ctx, server)
	if err != nil {
		cc.mu.Lock()
		defer cc.mu.Unlock()
		cc.renewErr = err
		return err
	}
	if next := cmp.Or(got.Token, cc.unsaved); next != "" {
		cc.saveToken(next)
	}
	if err := cc.installRenewal(got); err != nil {
		return err
	}
	cc.hasLostChanges.Store(got.HasLostChanges)
	server.Close() // its connections do not use the new certificate
	if err := cc.save(got.Credentials); err != nil {
		cc.log.Warn("cannot save the certificate for the next start", "err", err)
	}
	return nil
}

// requestCertificate returns a member's response. It fails if the response has a token that does not renew the current one.
func (cc *clientCredentials) requestCertificate(ctx context.Context, server *httpapi.Client) (Certified, error) {
	var got Certified
	req := httpapi.CertificateRequest{Key: cc.key.Public(), NewKey: cc.wantsNewKey, Fingerprint: cc.fingerprint()}
	err := server.Certify(ctx, req, &got)
	if errors.Is(err, httpapi.ErrBadBody) { // from a member of version 0.12.0
		req.Fingerprint = ""
		err = server.Certify(ctx, req, &got)
	}
	if _, rejected := errors.AsType[*httpapi.Problem](err); rejected {
		cc.wantsNewKey = false // the node still needs its certificate if it gets no new token
	}
	if err != nil || got.Token == "" {
		return got, err
	}
	return got, keyring.CheckRenewal(cc.current.Load().text, got.Token)
}

// installRenewal switches to the certificate and the token of a member's response, and records the result in renewErr.
func (cc *clientCredentials) installRenewal(got Certified) error {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	text := cc.token
	if got.Token != "" && keyring.CheckRenewal(text, got.Token) == nil { // a reload may have replaced the token since
		text = got.Token
	}
	cc.renewErr = cc.install(text, got.Credentials)
	if cc.renewErr != nil {
		return cc.renewErr
	}
	cc.token = text
	cc.issued = got.Credentials
	return nil
}

// hasKeys reports whether the credentials were issued with exactly these network keys.
func (cc *clientCredentials) hasKeys(ids []string) bool {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	return slices.EqualFunc(cc.issued.Keys, ids, func(k keyring.PublicKey, id string) bool { return k.ID == id })
}

// Servers sends requests to the servers of a client node.
type Servers interface {
	// AtServer calls do with a client for one of the servers.
	AtServer(ctx context.Context, do func(context.Context, *httpapi.Client) error) error
	// ServerKeys returns the ids of a server's network keys, or nil if they are unknown.
	ServerKeys() []string
	// Resumed returns a channel that is closed when failed requests are worth retrying at once.
	Resumed() <-chan struct{}
}

// CertificateLoop renews the certificate and the token of a client node until ctx ends. On other nodes it returns
// immediately.
func (c *Control) CertificateLoop(ctx context.Context, servers Servers) {
	if c.client == nil {
		return
	}
	var pending retry.Backoff // between requests for a token that the table announces
	for ctx.Err() == nil {
		had := c.client.certificateErr() == nil
		before := c.client.current.Load().text
		table, _ := c.network.Table()
		c.client.wantsNewKey = c.client.isOfferedNewKey(table)
		if !c.client.renewWithRetries(ctx, servers) {
			return
		}
		c.guard.Cut() // close connections authenticated by a removed network key
		own := c.client.current.Load()
		if own.text != before {
			c.log.Info("token renewed",
				"token", own.token.ID, "scopes", own.token.Scopes, "expires", own.token.Expires, "network_key", own.token.Key)
		}
		if !had || own.text != before {
			c.network.Reconnect() // heartbeats need a connection that presents the certificate, and the view depends on the token
		}
		c.awaitRenewal(ctx, servers, table, &pending)
	}
}

// renewWithRetries renews the certificate. It returns false if ctx ends first.
func (cc *clientCredentials) renewWithRetries(ctx context.Context, servers Servers) bool {
	var backoff retry.Backoff
	for {
		resumed := servers.Resumed()
		err := servers.AtServer(ctx, cc.renew)
		if err == nil {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-cc.tokenChanged:
			backoff.Reset()
		case <-resumed:
			backoff.Reset()
		case <-time.After(backoff.Next(dial.RetryPolicy(err))):
		}
	}
}

// awaitRenewal returns when the next renewal is due, or when ctx ends. A new revision of the node's rights makes it
// due at once. If the last request failed to get the revision in asked, which was the table then, pending delays the next.
func (c *Control) awaitRenewal(ctx context.Context, servers Servers, asked fsm.Table, pending *retry.Backoff) {
	cc := c.client
	var again <-chan time.Time
	missed, hasMissed := cc.wantedRevision(asked)
	if hasMissed {
		again = time.After(pending.Next(retry.Rejected))
	} else {
		pending.Reset()
	}
	due := time.After(cc.checkInterval())
	renewed := cc.Now() // not the monotonic clock, which stops while the machine is suspended
	check := time.NewTicker(keyCheckInterval)
	defer check.Stop()
	for {
		resumed := servers.Resumed()
		table, changed := c.network.Table()
		revision, outdated := cc.wantedRevision(table)
		if !outdated {
			cc.hasLostChanges.Store(false) // the members list the grant of such a token
		}
		isDue := cc.Now().Sub(renewed).Abs() >= cc.checkInterval()
		isDelayed := again != nil && revision == missed
		if isDue || (outdated && !isDelayed) {
			return
		}
		select {
		case <-changed:
		case <-again:
			again = nil
		case <-due:
			return
		case <-ctx.Done():
			return
		case <-cc.tokenChanged:
			return
		case <-resumed: // a member may have corrected the time
		case <-check.C:
			if !cc.hasKeys(servers.ServerKeys()) || cc.unsaved != "" {
				return
			}
		}
	}
}

// checkOwnRight rejects a delivery for a cluster that this client node's current token does not
// include. It covers senders that check no certificate, and connections that are older than the token. Such
// a connection is closed, so that the sender sees the current certificate and reports the cause.
func (cc *clientCredentials) checkOwnRight(ctx context.Context, cluster string) error {
	own := cc.current.Load()
	if own.token.MayCollect(cluster) {
		return nil
	}
	if from := peerOf(ctx); from.opened.Before(own.since) {
		from.abort()
	}
	return fmt.Errorf("%w: the inbox's own token %s lacks %s%s", httpapi.ErrUnavailable, own.token.ID, keyring.ScopeCollect, cluster)
}
