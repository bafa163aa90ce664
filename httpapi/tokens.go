package httpapi

import (
	"bytes"
	"context"
	"net/http"
	"net/url"
	"time"
)

// TokenRequest is the body of POST /v1/tokens.
type TokenRequest struct {
	Scopes []string `json:"scopes"`               // read, admin, send:CLUSTER or collect:CLUSTER; * is every cluster
	Valid  string   `json:"valid" example:"720h"` // the token's lifetime
	// Site is the name under which a client node with this token appears. It is optional, and excludes
	// the scope admin.
	Site string `json:"site,omitempty"`
	// SendOptions maps clusters to the settings of their outboxes: ordered, rate or send_window. It needs Site.
	SendOptions map[string]map[string]string `json:"send_options,omitempty"`

	// The following fields need Site. They have no effect while a member is too old to record the rights of sites.

	// Renew lets the site fetch a new token before its token expires. Valid is then the lifetime of each token.
	Renew bool `json:"renew,omitempty"`
	// Options maps clusters to the options of their inboxes: by-sender, processed, replace, results or worker.
	Options        map[string][]string `json:"options,omitempty"`
	Subdirectories bool                `json:"subdirectories,omitempty"` // the site's outboxes and inboxes include subdirectories

	// Servers has the https URLs in an invitation for workers. The members warn when too few of them are left.
	Servers []string `json:"servers,omitempty"`
}

// Token is the record of a token.
type Token struct {
	ID      string    `json:"id"`
	Scopes  []string  `json:"scopes"`
	Made    time.Time `json:"made"`
	Expires time.Time `json:"expires"`
	By      string    `json:"by,omitempty"` // the creator: a node, or the id of another token
	Revoked bool      `json:"revoked,omitempty"`
	// Site is the name in the token. It is omitted if the network has no record of that site's rights.
	Site string `json:"site,omitempty"`
	// Renews is set if the site fetches new tokens with this id. Expires is then the latest expiry that any of them can have.
	Renews bool `json:"renews,omitempty"`
	// Collectors are the sorted ids of the collectors registered with this token. After the token
	// expires or is revoked, they get no files but stay in the table, so that their queued files
	// are not lost.
	Collectors []string `json:"collectors,omitempty"`
	// Text is the secret that the holder presents. Only the response that creates the token has it.
	Text string `json:"token,omitempty"`
}

// TokenList is the response to GET /v1/tokens.
type TokenList struct {
	Tokens []Token `json:"tokens"` // sorted by id; omits tokens that expired long ago
}

const (
	pathTokens   = "/v1/tokens"
	pathPutToken = "/v1/internal/tokens"
	pathCA       = "/v1/ca"
	maxCA        = 1 << 20 // bytes; about 600 per network key
)

// CA returns, as PEM, the CA certificates of a network that has a network key.
func (c *Client) CA(ctx context.Context) ([]byte, error) {
	resp, err := c.do(ctx, clientRequest{method: http.MethodGet, path: pathCA})
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return nil, responseProblem(resp)
	}
	var out bytes.Buffer
	err = copyBounded(&out, resp.Body, maxCA)
	return out.Bytes(), err
}

// NewToken creates a token. Its Text cannot be retrieved later.
func (c *Client) NewToken(ctx context.Context, t TokenRequest) (Token, error) {
	var out Token
	return out, c.call(ctx, http.MethodPost, pathTokens, t, &out, 0)
}

// PutToken stores the record of a token in the network. Only members may call it.
func (c *Client) PutToken(ctx context.Context, t Token) error {
	return c.change(ctx, http.MethodPost, pathPutToken, t)
}

// Tokens lists the network's token records.
func (c *Client) Tokens(ctx context.Context) (TokenList, error) {
	return get[TokenList](ctx, c, pathTokens)
}

// RevokeToken makes all nodes reject a token from now on.
func (c *Client) RevokeToken(ctx context.Context, id string) error {
	return c.change(ctx, http.MethodDelete, pathTokens+"/"+url.PathEscape(id), nil)
}

// CertificateRequest is the body of POST /v1/certificate.
type CertificateRequest struct {
	Key []byte `json:"key"` // the public half of a client node's key pair
	// NewKey asks for a token of the newest network key. A site sets it only while its table has an approval, because
	// members of version 0.5.0 or earlier reject the field.
	NewKey bool `json:"new_key,omitempty"`
}

// Certificate asks a member to certify the public key of a client node, and decodes the response
// into credentials.
func (c *Client) Certificate(ctx context.Context, key []byte, credentials any) error {
	return c.Certify(ctx, CertificateRequest{Key: key}, credentials)
}

// Certify is like [Client.Certificate], with a complete request.
func (c *Client) Certify(ctx context.Context, req CertificateRequest, credentials any) error {
	return c.call(ctx, http.MethodPost, "/v1/certificate", req, credentials, 0)
}

const (
	// PathLogin is the path of a login link. The link's fragment is [LoginLink.Code].
	PathLogin = "/login"
	// SessionScheme precedes the secret of a page's session in the Authorization header.
	SessionScheme = "Session "
	// LocalScheme precedes [Access.LocalToken] in the Authorization header. Nodes other than sites ignore it.
	LocalScheme = "Local "
)

// LoginLink is the response to POST /v1/login-links.
type LoginLink struct {
	// Code starts one session of the web page at https://NODE/login#CODE. It is absent if the request had
	// no token, because such a caller can open the page without logging in.
	Code   string  `json:"code,omitempty"`
	ValidS float64 `json:"valid_s,omitempty"` // how long the code can be used
	// Address is the host:port at which other machines reach the node. It is absent if the node listens
	// only on loopback or advertises no address.
	Address string `json:"address,omitempty"`
}

// NewLoginLink creates a link that opens the web page with the rights of the client's token.
func (c *Client) NewLoginLink(ctx context.Context) (LoginLink, error) {
	var out LoginLink
	return out, c.call(ctx, http.MethodPost, "/v1/login-links", nil, &out, 0)
}
