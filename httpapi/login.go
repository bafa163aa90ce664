package httpapi

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"
)

// A login link starts a session of the web page. The session stands for the token that created the
// link. Each of its requests is authorized with that token, so the token's scopes, expiry and revocation
// apply. page/DESIGN.md explains why the session's secret is not a cookie.

const (
	pathLoginLinks = "/v1/login-links"
	pathSession    = "/page/session"
	// PathLogin is the path of a login link. The link's fragment is [LoginLink.Code].
	PathLogin = "/login"

	SessionScheme = "Session " // precedes a session's secret in the Authorization header
	// cookiePrefix makes browsers accept the cookie only over HTTPS, and send it to no other host.
	cookiePrefix = "__Host-bucket-relay-"
	remedyLogin  = "run `bucket-relay page` on the node for a new link"
)

// sessionRoutes are the API routes that the page uses. A session may use no others. It can therefore
// not obtain a token, a certificate or another link, which would outlive it.
var sessionRoutes = []string{
	"GET /v1/trace", "GET /v1/history", "GET /v1/dead",
	"POST /v1/dead/retry", "POST /v1/dead/remove", "POST /v1/queues/move", "POST /v1/queues/skip", "POST /v1/pause", "POST /v1/resume",
	"PUT /v1/clusters/{name}", "POST /v1/clusters/{name}/collectors/{id}/drain", "DELETE " + pathSites + "/{site}",
}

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
	return out, c.call(ctx, http.MethodPost, pathLoginLinks, nil, &out, 0)
}

func (a *admin) newLoginLink(w http.ResponseWriter, r *http.Request) error {
	if a.cfg.Page == nil {
		return Problemf(ErrNotFound, "this address serves no web page")
	}
	link, authorization := LoginLink{Address: a.cfg.PublicAddress}, r.Header.Get("Authorization")
	if authorization != "" && a.cfg.Authorize != nil {
		code, ok := a.logins.newLink(authorization, a.tokenID(r))
		if !ok {
			return Problemf(ErrConflict, "this token already has %d login links and sessions on the node; wait until some expire, or use another token", maxLogins)
		}
		link.Code, link.ValidS = code, linkLifetime.Seconds()
		a.cfg.Logger.Info("login link created", "token", a.tokenID(r), "peer", r.RemoteAddr)
	}
	return writeJSON(w, link)
}

// startSession exchanges the code of a link for a session. Every attempt uses up the link.
func (a *admin) startSession(w http.ResponseWriter, r *http.Request) error {
	var body struct {
		Code string `json:"code"`
	}
	if err := readBody(r, &body); err != nil {
		return err
	}
	authorization, ok := a.logins.take(linkSecret, body.Code)
	if !ok {
		return Problemf(ErrForbidden, "this link was already used, has expired or is for another node; %s", remedyLogin)
	}
	if !IsEncrypted(r) {
		return Problemf(ErrForbidden, "a login link works only over HTTPS; %s", remedyLogin)
	}
	r = withAuthorization(r, authorization)
	if err := a.cfg.Authorize.Check(r, RightRead, ""); err != nil {
		return Problemf(ErrForbidden, "the token that created this link is no longer accepted (%v); %s", err, remedyLogin)
	}
	secret, cookie := a.logins.newSession(authorization, a.tokenID(r))
	a.setCookie(w, cookie, sessionLifetime)
	a.cfg.Logger.Info("page session started", "token", a.tokenID(r), "peer", r.RemoteAddr)
	return writeJSON(w, map[string]string{"session": secret})
}

// endSession logs out. It succeeds even if the session has already ended.
func (a *admin) endSession(w http.ResponseWriter, r *http.Request) error {
	secret, _ := sessionOf(r)
	if _, ok := a.logins.take(sessionSecret, secret); ok {
		a.cfg.Logger.Info("page session ended", "peer", r.RemoteAddr)
	}
	a.setCookie(w, "", -time.Second)
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (a *admin) setCookie(w http.ResponseWriter, value string, lifetime time.Duration) {
	http.SetCookie(w, &http.Cookie{
		Name: a.cookieName, Value: value, Path: "/", MaxAge: int(lifetime.Seconds()), Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode,
	})
}

// tokenID returns the id of the token of an authorized request.
func (a *admin) tokenID(r *http.Request) string {
	if a.cfg.Identify == nil {
		return ""
	}
	return a.cfg.Identify(r).Token
}

// resolveSession replaces the secret of a session by the token that it stands for. It returns other
// requests unchanged.
func (a *admin) resolveSession(r *http.Request, rt route) (*http.Request, error) {
	if rt.right == RightNone {
		return r, nil
	}
	path, _, _ := strings.Cut(rt.path, "?")
	isPage := path == pathIndex || path == pathPageFile
	secret, ok := sessionOf(r)
	if !ok {
		if isPage && !strings.HasSuffix(r.URL.Path, ".json") {
			return a.resolveCookie(r), nil
		}
		return r, nil
	}
	r = r.WithContext(context.WithValue(r.Context(), sessionKey{}, true))
	authorization, ok := a.logins.find(sessionSecret, secret)
	if !ok {
		return r, Problemf(ErrNoToken, "the session has ended; %s", remedyLogin)
	}
	if !isPage && !slices.Contains(sessionRoutes, rt.method+" "+path) {
		return r, Problemf(ErrForbidden, "a session of the web page does not permit this request; use a token")
	}
	return withAuthorization(r, authorization), nil
}

// resolveCookie authorizes a request for a static file by the session's cookie. It ignores a cookie that
// is no longer valid, so that the browser asks for a token instead.
func (a *admin) resolveCookie(r *http.Request) *http.Request {
	cookie, err := r.Cookie(a.cookieName)
	if err != nil {
		return r
	}
	if authorization, ok := a.logins.find(cookieSecret, cookie.Value); ok {
		if resolved := withAuthorization(r, authorization); a.cfg.Authorize.Check(resolved, RightRead, "") == nil {
			return resolved
		}
	}
	return r
}

// sessionKey marks the context of a request that presented the secret of a session.
type sessionKey struct{}

func isSession(r *http.Request) bool { return r.Context().Value(sessionKey{}) != nil }

func sessionOf(r *http.Request) (secret string, ok bool) {
	return strings.CutPrefix(r.Header.Get("Authorization"), SessionScheme)
}

func withAuthorization(r *http.Request, authorization string) *http.Request {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", authorization)
	return r
}
