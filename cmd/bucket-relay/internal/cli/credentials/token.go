package credentials

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/tunnel"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
)

// The variable that names a token file, and the remedy for a missing token.
const (
	TokenVar  = "BUCKET_RELAY_TOKEN_FILE"
	TokenHint = "Run the command on a node's machine as the node's user (for the service, " + service.AsAdmin +
		"), or set " + TokenVar + " to a file that contains a token."
)

// Find returns a command's credentials for a network that has a network key: the token in the
// file $BUCKET_RELAY_TOKEN_FILE, or else the token that a local node keeps for commands. Without a
// token the command uses plain HTTP, like a node without a network key, and presents [LocalToken].
func Find() (httpapi.Access, error) { return FindIn(dataDirs()...) }

// FindUnconfigured is like Find, for a local node that the configuration file does not describe.
func FindUnconfigured() (httpapi.Access, error) {
	return FindIn(dataDirsWith(cmp.Or(os.Getenv("BUCKET_RELAY_DATA_DIR"), service.Paths().DataDir))...)
}

// FindIn is like Find, for a local node that has one of the given data directories.
func FindIn(dirs ...string) (httpapi.Access, error) {
	text, identity, err := findIdentity(dirs)
	if err != nil {
		return httpapi.Access{}, err
	}
	var a httpapi.Access
	if text != "" {
		a = ForToken(text, identity, nil, nil)
	}
	a.LocalToken = LocalToken(dirs...)
	return a, nil
}

// ForCollectors is like Find, for sending files. The command does not show its token to a
// collector on a client node, because that node could then impersonate the token's holder. It
// presents a certificate instead, which a member issues for the token.
// It uses the token of the local site if it finds no other token. If alwaysTunnel is set, all connections pass through a gateway.
func ForCollectors(
	ctx context.Context, member *httpapi.Client, proxy dial.Route, cluster string, site config.Security, alwaysTunnel bool,
) (httpapi.Access, error) {
	text, identity, err := findIdentity(dataDirs())
	if err != nil {
		return httpapi.Access{}, err
	}
	if text == "" && site.Token != "" {
		text = string(site.Token)
		identity, _, err = keyring.FromToken(text)
		if err != nil {
			return httpapi.Access{}, err
		}
	}
	via, err := findGateways(ctx, member, alwaysTunnel)
	if err != nil {
		return httpapi.Access{}, err
	}
	var toMembers httpapi.Access
	if text != "" {
		toMembers = ForToken(text, identity, nil, nil)
	}
	toMembers.Route = proxy
	route := (&tunnel.Dialer{Servers: via.servers, Access: toMembers, Always: via.always}).Dial
	if text == "" && via.always {
		return httpapi.Access{}, fmt.Errorf("the node sends through a tunnel, which needs a token; run the command %s, "+
			"or set %s to its network.token_file and add --addr %s", service.AsAdmin, TokenVar, member.Addr())
	} else if text == "" {
		return httpapi.Access{Route: route}, nil
	}
	certErr := obtainCertificate(ctx, via, member, toMembers, text, cmp.Or(os.Getenv(TokenVar), site.TokenFile), identity)
	if errors.Is(certErr, httpapi.ErrForbidden) { // no inbox would accept the token
		return httpapi.Access{}, fmt.Errorf("%w\nOn the site's own machine, use its network.token_file, and not a copy; if that file has changed, restart the node", certErr)
	}
	revoked := func(token string) bool {
		table, _ := member.Clusters(ctx, 0, 0) // an unreachable member must not prevent sending
		return slices.Contains(table.Revoked, token)
	}
	a := onlyCollectorsOf(cluster, ForToken(text, identity, certErr, revoked))
	a.Route = route
	return a, nil
}

// obtainCertificate asks a member for a certificate for a token, and gives the certificate to the token's identity.
// tokenFile shows a member that the command runs on the machine of a site.
func obtainCertificate(
	ctx context.Context, via gateways, node *httpapi.Client, a httpapi.Access, token, tokenFile string, identity *keyring.Identity,
) error {
	key := keyring.NewClientKey()
	var issued keyring.Credentials
	err := via.certify(ctx, node, a, func(ctx context.Context, member *httpapi.Client) error {
		err := member.Certify(ctx, httpapi.CertificateRequest{Key: key.Public(), Fingerprint: access.Fingerprint(tokenFile)}, &issued)
		if errors.Is(err, httpapi.ErrBadBody) { // from a member of version 0.12.0
			return member.Certificate(ctx, key.Public(), &issued)
		}
		return err
	})
	if err != nil {
		return err
	}
	_, err = identity.UseToken(token, key, issued)
	return err
}

// onlyCollectorsOf rejects connections to client nodes whose token does not include the cluster.
func onlyCollectorsOf(cluster string, a httpapi.Access) httpapi.Access {
	secure := a.Secure
	a.Secure = func(ctx context.Context, address string, dial httpapi.Dial) (net.Conn, error) {
		conn, err := secure(ctx, address, dial)
		if err != nil {
			return nil, err
		}
		if err := keyring.CheckCollector(conn, cluster, nil); err != nil {
			_ = conn.Close() // no request was sent
			return nil, err
		}
		return conn, nil
	}
	return a
}

// ForToken returns credentials that present a token to members. certErr is the error, if any,
// from obtaining the certificate that the command presents to client nodes. The function "revoked"
// reports whether a token id is revoked; a client node with such a token gets no files.
func ForToken(text string, identity *keyring.Identity, certErr error, revoked func(token string) bool) httpapi.Access {
	guard := keyring.NewGuard(identity, keyring.Rules{}, revoked, slog.New(slog.DiscardHandler))
	return httpapi.Access{
		OnMemberTime: identity.SetMemberTime,
		Token: func(address string) string {
			if node, _ := httpapi.CutAddress(address); node != "" {
				return ""
			}
			return text
		},
		Secure: func(ctx context.Context, address string, dial httpapi.Dial) (net.Conn, error) {
			node, hostPort := httpapi.CutAddress(address)
			name := keyring.NameOf(node)
			switch {
			case name == "":
				return nil, fmt.Errorf("%s: %w; send the file through a node's outbox instead", hostPort, httpapi.ErrPlainOnly)
			case node != "" && certErr != nil:
				return nil, fmt.Errorf("cannot get a certificate to authenticate to site %s: %w", node, certErr)
			}
			conn, err := guard.DialNamed(ctx, hostPort, name, func(ctx context.Context) (net.Conn, error) { return dial(ctx, hostPort) })
			if errors.Is(err, keyring.ErrPlain) && !errors.Is(err, keyring.ErrHungUp) {
				err = plainNodeError{hostPort}
			}
			return conn, err
		},
	}
}

// plainNodeError is keyring.ErrPlain with the remedy for a command.
type plainNodeError struct{ hostPort string }

// Error returns the cause and the remedy.
func (e plainNodeError) Error() string {
	return "the peer does not use encryption; for a site or a network without a network key, use --addr http://" + e.hostPort +
		"; otherwise give that node the network key"
}

// Is reports whether target is keyring.ErrPlain.
func (plainNodeError) Is(target error) bool { return target == keyring.ErrPlain }

// findIdentity returns the token, or "" if there is none, and the identity that verifies nodes for
// it.
func findIdentity(dirs []string) (text string, identity *keyring.Identity, err error) {
	text, path, err := findToken(dirs)
	if err != nil || text == "" {
		return "", nil, err
	}
	if identity, _, err = keyring.FromToken(text); err != nil {
		return "", nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, identity, nil
}

func findToken(dirs []string) (text, path string, err error) {
	if path = os.Getenv(TokenVar); path != "" {
		raw, err := os.ReadFile(path)
		if err != nil {
			err = fmt.Errorf("%s: %w", TokenVar, err)
		}
		return withRenewal(strings.TrimSpace(string(raw))), path, err
	}
	for _, dir := range dirs {
		path = filepath.Join(dir, datadir.TokenFile)
		raw, err := os.ReadFile(path)
		if err == nil {
			return strings.TrimSpace(string(raw)), path, nil
		}
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
			return "", path, err
		}
	}
	return "", "", nil
}

// dataDirs returns the places where a local node may have its data directory.
func dataDirs() []string { return dataDirsWith(FindLocalNode().DataDir) }

// dataDirsWith returns first, followed by the default data directories.
func dataDirsWith(first string) []string {
	system := service.Paths().DataDir
	return []string{first, cmp.Or(config.DefaultDataDir(os.Getenv, os.Geteuid()), system), system}
}

// withRenewal returns the renewal of a token if a local site has one. The token in a site's token file stops working
// when it expires or its network key is replaced.
func withRenewal(token string) string {
	for _, dir := range dataDirs() {
		renewed, _ := os.ReadFile(filepath.Join(dir, config.RenewedTokenFile)) // only a site has the file
		if inEffect := keyring.TokenInEffect(token, strings.TrimSpace(string(renewed)), time.Now()); inEffect != token {
			return inEffect
		}
	}
	return token
}

// ErrNoGateway is returned if all connections should pass through a gateway, but none is known.
var ErrNoGateway = errors.New("--tunnel needs a token, and the https:// address of a member in --addr")

// gateways describes the members through which `send` reaches collectors.
type gateways struct {
	servers []string // https URLs; empty if none is known
	always  bool     // also for collectors with an open port
}

// findGateways returns the gateways of a command. A member is its own gateway. A node with a tunnel
// names its servers, and the command then uses them as that node does.
func findGateways(ctx context.Context, node *httpapi.Client, always bool) (gateways, error) {
	if strings.HasPrefix(node.Addr(), "https://") {
		return gateways{[]string{node.Addr()}, always}, nil
	}
	status, _ := node.Status(ctx) // reading the table reports a node that does not respond
	var found gateways
	for _, t := range status.Tunnels {
		found = gateways{append(found.servers, t.Server), true}
	}
	if always && !found.always {
		return found, ErrNoGateway
	}
	return found, nil
}

// certify asks the node, or else its gateways, to certify a public key.
func (g gateways) certify(
	ctx context.Context, node *httpapi.Client, a httpapi.Access, do func(context.Context, *httpapi.Client) error,
) (err error) {
	if len(g.servers) == 0 || g.servers[0] == node.Addr() {
		return do(ctx, node)
	}
	for _, server := range g.servers {
		member, failure := httpapi.NewPeerClient(a, server)
		if failure == nil {
			failure = do(ctx, member)
			member.Close()
		}
		if failure == nil {
			return nil
		}
		err = cmp.Or(err, failure)
	}
	return err
}
