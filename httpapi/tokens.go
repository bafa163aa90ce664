package httpapi

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"net/url"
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
	Scopes []string `json:"scopes"` // read, admin, send:CLUSTER or collect:CLUSTER; * is every cluster
	Valid  string   `json:"valid"`  // lifetime, in time.ParseDuration format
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
	pathTokens    = "/v1/tokens"
	pathPutToken  = "/v1/internal/tokens"
	pathCA        = "/v1/ca"
	typePEM       = "application/x-pem-file"
	maxCA         = 1 << 20 // bytes; about 600 per network key
	tokenWarnings = time.Minute
)

// withTokens wraps an endpoint that needs AdminConfig.Tokens.
func (a *admin) withTokens(f func(t Tokens, w http.ResponseWriter, r *http.Request) error) apiFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		if a.cfg.Tokens == nil {
			return refusal(ErrNotFound, "there is nothing at %q", r.URL.Path)
		}
		return f(a.cfg.Tokens, w, r)
	}
}

func authorities(t Tokens, w http.ResponseWriter, _ *http.Request) error {
	ca, err := t.CA()
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", typePEM)
	_, _ = w.Write(ca) // the peer may be gone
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
	a.cfg.Logger.Info("token made by request", "token", made.ID, "scopes", made.Scopes, "expires", made.Expires, "by", made.By, "peer", r.RemoteAddr)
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
	return a.changed(w, r, "token noted", record.ID)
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

// logToken logs why a token was rejected, with the same reason that the client gets. It logs at
// most once per tokenWarnings.
func (a *admin) logToken(r *http.Request, p Problem) {
	if !errors.Is(&p, ErrNoToken) && !errors.Is(&p, ErrForbidden) || r.Header.Get("Authorization") == "" {
		return
	}
	last, now := a.tokenWarned.Load(), time.Now().UnixNano()
	if now-last >= int64(tokenWarnings) && a.tokenWarned.CompareAndSwap(last, now) {
		a.cfg.Logger.Warn("token refused", "peer", r.RemoteAddr, "path", r.URL.Path, "request_id", p.RequestID, "reason", p.Detail)
	}
}

// CA returns, as PEM, the CA certificates of a network that has a network key.
func (c *Client) CA(ctx context.Context) ([]byte, error) {
	resp, err := c.do(ctx, http.MethodGet, pathCA, nil, "")
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return nil, answerProblem(resp)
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

// The rest of this file serves callers that have a token but no network key, mainly client nodes.

const pathCertificate = "/v1/certificate"

// certificateRequest is the body of POST /v1/certificate.
type certificateRequest struct {
	Key []byte `json:"key"` // the public half of a client node's key pair
}

// certificate certifies the public key of a client node and responds with the result of
// AdminConfig.Certify.
func (a *admin) certificate(w http.ResponseWriter, r *http.Request) error {
	if a.cfg.Certify == nil {
		return refusal(ErrNotFound, "this node has no network key, and certifies nobody")
	}
	var asked certificateRequest
	if err := readBody(r, &asked); err != nil {
		return err
	}
	credentials, err := a.cfg.Certify(r.Context(), asked.Key)
	if err != nil {
		return refusal(ErrInvalid, "%v", err)
	}
	return writeJSON(w, credentials)
}

// Certificate asks a member to certify the public key of a client node, and decodes the response
// into credentials.
func (c *Client) Certificate(ctx context.Context, key []byte, credentials any) error {
	return c.call(ctx, http.MethodPost, pathCertificate, certificateRequest{key}, credentials, 0)
}

// visible filters the table to the clusters that the caller may see. part reports whether the
// caller is restricted. visible fails if the caller's token became invalid during a long poll. An
// empty table would tell the caller that there are no collectors, and its files would have no
// destination.
func (a *admin) visible(r *http.Request, table Clusters) (seen Clusters, part bool, err error) {
	if a.cfg.Authorize.Check(r, RightFollow, everyCluster) == nil {
		return table, false, nil
	}
	all := table.Clusters
	table.Clusters = map[string]Cluster{}
	for name, cluster := range all {
		switch err := a.cfg.Authorize.Check(r, RightFollow, name); {
		case err == nil:
			table.Clusters[name] = cluster
		case !errors.Is(err, ErrForbidden):
			return Clusters{}, true, err
		}
	}
	return table, true, nil
}

// checkOwner rejects a change to a collector unless the caller is the client node that owns the
// collector or has RightOperate.
func (a *admin) checkOwner(r *http.Request, id, node string, external bool) error {
	if a.cfg.Authorize.Check(r, RightOperate, "") == nil ||
		external && node != "" && a.cfg.Authorize.Check(r, RightNode, node) == nil {
		return nil
	}
	return refusal(ErrForbidden, "collector %s is of node %q, which alone may change it; if that is gone, `bucket-relay collectors rm %[1]s` makes room", id, node)
}

// checkOwnerNow is like checkOwner, but looks up the owner in the current table.
func (a *admin) checkOwnerNow(n Network, r *http.Request, cluster, id string) error {
	if a.cfg.Authorize.Check(r, RightOperate, "") == nil {
		return nil
	}
	if err := n.Confirm(r.Context()); err != nil {
		return err
	}
	table, err := a.cfg.Node.Clusters(r.Context(), 0, 0)
	if err != nil {
		return err
	}
	for _, c := range table.Clusters[cluster].Collectors {
		if c.ID == id {
			return a.checkOwner(r, id, c.Node, c.External)
		}
	}
	return refusal(ErrNotFound, "there is no collector %q in cluster %q", id, cluster)
}
