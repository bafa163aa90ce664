package httpapi

import (
	"context"
	"net/http"
)

const (
	// PathLogin is the path of a login link. The link's fragment is [LoginLink.Code].
	PathLogin = "/login"
	// SessionScheme precedes the secret of a page's session in the Authorization header.
	SessionScheme = "Session "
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
