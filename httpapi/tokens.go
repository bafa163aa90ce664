package httpapi

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// Tokens manages the tokens of a node's network. Its methods are safe for concurrent use and return
// when their context ends. A static network keeps no token records. It can create tokens, but the
// methods that need records return ErrStaticNetwork with advice on what to do instead.
type Tokens interface {
	// CA returns the network's CA certificates as PEM. It returns ErrNotFound if there is no
	// network key.
	CA() ([]byte, error)
	// NewToken creates a token. It returns ErrOutdated while some nodes would not understand the
	// token's record.
	NewToken(ctx context.Context, t TokenRequest) (Token, error)
	// PutToken stores the record of a token that another node created.
	PutToken(ctx context.Context, t Token) error
	// Tokens lists the records, sorted by id.
	Tokens(ctx context.Context) (TokenList, error)
	// RevokeToken makes all nodes reject a token. It returns ErrNotFound if the token has no
	// record.
	RevokeToken(ctx context.Context, id string) error
}

// TokenRequest is the body of POST /v1/tokens.
type TokenRequest struct {
	Scopes []string `json:"scopes"`               // read, admin, send:CLUSTER or collect:CLUSTER; * is every cluster
	Valid  string   `json:"valid" example:"720h"` // the token's lifetime
	// Site is the name under which a client node with this token appears. It is optional, and excludes
	// the scope admin.
	Site string `json:"site,omitempty"`
}

// Token is the record of a token.
type Token struct {
	ID      string    `json:"id"`
	Scopes  []string  `json:"scopes"`
	Made    time.Time `json:"made"`
	Expires time.Time `json:"expires"`
	By      string    `json:"by,omitempty"` // the creator: a node, or the id of another token
	Revoked bool      `json:"revoked,omitempty"`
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
	pathTokens           = "/v1/tokens"
	pathPutToken         = "/v1/internal/tokens"
	pathCA               = "/v1/ca"
	typePEM              = "application/x-pem-file"
	maxCA                = 1 << 20 // bytes; about 600 per network key
	tokenWarningInterval = time.Minute
)

// withTokens wraps an endpoint that needs AdminConfig.Tokens.
func (a *admin) withTokens(f func(t Tokens, w http.ResponseWriter, r *http.Request) error) apiFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		if a.cfg.Tokens == nil {
			return Problemf(ErrNotFound, "unknown path %q", r.URL.Path)
		}
		return f(a.cfg.Tokens, w, r)
	}
}

func caCertificates(t Tokens, w http.ResponseWriter, _ *http.Request) error {
	ca, err := t.CA()
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", typePEM)
	_, _ = w.Write(ca) // the client may have disconnected
	return nil
}

func (a *admin) newToken(t Tokens, w http.ResponseWriter, r *http.Request) error {
	var req TokenRequest
	if err := readBody(r, &req); err != nil {
		return err
	}
	made, err := t.NewToken(r.Context(), req)
	if err != nil {
		return err
	}
	a.cfg.Logger.Info("token created by request", "token", made.ID, "scopes", made.Scopes, "expires", made.Expires, "by", made.By, "peer", r.RemoteAddr)
	return writeJSON(w, made)
}

func (a *admin) putToken(t Tokens, w http.ResponseWriter, r *http.Request) error {
	var record Token
	if err := readBody(r, &record); err != nil {
		return err
	}
	if err := t.PutToken(r.Context(), record); err != nil {
		return err
	}
	return a.changed(w, r, "token recorded", record.ID)
}

func listTokens(t Tokens, w http.ResponseWriter, r *http.Request) error {
	all, err := t.Tokens(r.Context())
	if err != nil {
		return err
	}
	if all.Tokens == nil {
		all.Tokens = []Token{}
	}
	return writeJSON(w, all)
}

func (a *admin) revokeToken(t Tokens, w http.ResponseWriter, r *http.Request) error {
	if err := t.RevokeToken(r.Context(), r.PathValue("id")); err != nil {
		return err
	}
	return a.changed(w, r, "token revoked", r.PathValue("id"))
}

// logRejectedToken logs why a token was rejected, with the same reason that the client gets. It
// logs at most once per tokenWarningInterval.
func (a *admin) logRejectedToken(r *http.Request, p Problem) {
	if !errors.Is(&p, ErrNoToken) && !errors.Is(&p, ErrForbidden) || r.Header.Get("Authorization") == "" {
		return
	}
	if errors.Is(&p, ErrNoToken) && strings.HasPrefix(r.Header.Get("Authorization"), "Bearer ~") {
		return // the short form of a token, which the client now repeats in full
	}
	last, now := a.tokenWarned.Load(), time.Now().UnixNano()
	if now-last >= int64(tokenWarningInterval) && a.tokenWarned.CompareAndSwap(last, now) {
		a.cfg.Logger.Warn("token rejected", "peer", r.RemoteAddr, "path", r.URL.Path, "request_id", p.RequestID, "reason", p.Detail)
	}
}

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
