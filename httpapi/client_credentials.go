package httpapi

import (
	"bytes"
	"context"
	"net/http"
	"net/url"

	"github.com/bucket-relay/bucket-relay/fsm"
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

// Certificate asks a member to certify the public key of a client node, and decodes the response
// into credentials.
func (c *Client) Certificate(ctx context.Context, key []byte, credentials any) error {
	return c.Certify(ctx, CertificateRequest{Key: key}, credentials)
}

// Certify is like [Client.Certificate], with a complete request.
func (c *Client) Certify(ctx context.Context, req CertificateRequest, credentials any) error {
	return c.call(ctx, http.MethodPost, "/v1/certificate", req, credentials, 0)
}

// NewLoginLink creates a link that opens the web page with the rights of the client's token.
func (c *Client) NewLoginLink(ctx context.Context) (LoginLink, error) {
	var out LoginLink
	return out, c.call(ctx, http.MethodPost, "/v1/login-links", nil, &out, 0)
}

// NewInvitingLoginLink is like [Client.NewLoginLink], but the link's session may also invite sites. It needs a
// token with the scope admin.
func (c *Client) NewInvitingLoginLink(ctx context.Context) (LoginLink, error) {
	var out LoginLink
	return out, c.call(ctx, http.MethodPost, "/v1/login-links?invite", nil, &out, 0)
}

// KeyDependents lists the sites and tokens that do not use the member's newest network key. A member without a
// network key returns ErrNotFound.
func (c *Client) KeyDependents(ctx context.Context) (KeyDependents, error) {
	return get[KeyDependents](ctx, c, "/v1/keys/dependents")
}

// CarrySites approves devices for the newest network key. It returns ErrConflict unless all members have that
// network key, and ErrForbidden unless it has signed the caller's token.
func (c *Client) CarrySites(ctx context.Context, req KeyCarry) (KeyCarried, error) {
	var out KeyCarried
	return out, c.call(ctx, http.MethodPost, "/v1/keys/carry", req, &out, 0)
}

// PutDevice stores the device of a site's token in the network. Only members may call it.
func (c *Client) PutDevice(ctx context.Context, put fsm.DevicePut) error {
	return c.change(ctx, http.MethodPost, "/v1/internal/devices", put)
}

// PutApprovals stores the approvals of devices in the network. Only members may call it.
func (c *Client) PutApprovals(ctx context.Context, grants []fsm.GrantApprovals) error {
	return c.change(ctx, http.MethodPost, "/v1/internal/approvals", ApprovalList{grants})
}
