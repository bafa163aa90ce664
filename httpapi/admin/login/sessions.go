package login

import (
	"context"
	"crypto/rand"
	"net/http"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// securePrefix makes browsers accept a cookie only over HTTPS, and send it to no other host.
const securePrefix = "__Host-"

// remedyLogin is read in a browser, which may be on any machine.
var remedyLogin = message.Format("run %s on the node for a new link", message.Run("page").Mention())

// Sessions creates the login links of one node and starts their sessions. Safe for concurrent use.
type Sessions struct {
	authorize     httpapi.Authorize
	publicAddress func() string
	cookieName    string // differs between nodes, because the ports of a host share their cookies
	isLocal       bool   // see NewLocal
	logins        logins
}

// New returns a node's Sessions. authorize is the function of its admin API, and may be nil. publicAddress
// returns the host:port at which other machines reach the page, or "" if it is unknown. It may be nil too.
func New(authorize httpapi.Authorize, publicAddress func() string) *Sessions {
	return &Sessions{authorize: authorize, publicAddress: publicAddress, cookieName: securePrefix + "bucket-relay-" + rand.Text()[:8]}
}

// NewLocal is like [New], for a node that has no HTTPS. authorize must reject every request from another machine.
func NewLocal(authorize httpapi.Authorize) *Sessions {
	s := New(authorize, nil)
	s.isLocal = true
	s.cookieName = strings.TrimPrefix(s.cookieName, securePrefix)
	return s
}

// Handlers returns the handlers for links and sessions.
func (s *Sessions) Handlers() admin.Handlers {
	return admin.Handlers{
		"POST /v1/login-links": s.newLoginLink,
		"POST /page/session":   s.startSession,
		"DELETE /page/session": s.endSession,
	}
}

func (s *Sessions) newLoginLink(w http.ResponseWriter, r *admin.Request) error {
	mayInvite, err := r.Flag("invite")
	if err != nil {
		return err
	}
	if mayInvite {
		if err := r.Authorize(httpapi.RightOperate, ""); err != nil {
			return err
		}
	}
	link := httpapi.LoginLink{}
	authorization := r.Header.Get("Authorization")
	if s.publicAddress != nil {
		link.Address = s.publicAddress()
	}
	// A client in plain_from may read a local page and can invent an Authorization header, but must not use up its logins.
	needsLogin := s.authorize != nil && (!s.isLocal || r.Authorize(httpapi.RightOperate, "") == nil)
	if authorization != "" && needsLogin {
		code, ok := s.logins.newLink(grant{authorization, mayInvite}, r.Caller().Token)
		if !ok {
			return httpapi.Problemf(httpapi.ErrConflict, "this token already has %d login links and sessions on the node; wait until some expire, or use another token", maxLogins)
		}
		link.Code = code
		link.ValidS = linkLifetime.Seconds()
		r.ChangeLog().Info("login link created", "token", r.Caller().Token, "invite", mayInvite)
	}
	return admin.WriteJSON(w, link)
}

// startSession exchanges the code of a link for a session. Every attempt uses up the link.
func (s *Sessions) startSession(w http.ResponseWriter, r *admin.Request) error {
	var body struct {
		Code string `json:"code"`
	}
	if err := r.Decode(&body); err != nil {
		return err
	}
	g, ok := s.logins.take(linkSecret, body.Code)
	if !ok {
		return httpapi.Problemf(httpapi.ErrForbidden, "this link was already used, has expired or is for another node; %s", remedyLogin)
	}
	if !s.isLocal && !httpapi.IsEncrypted(r.Request) {
		return httpapi.Problemf(httpapi.ErrForbidden, "a login link works only over HTTPS; %s", remedyLogin)
	}
	r.Request = withGrant(r.Request, g)
	if err := r.Authorize(httpapi.RightRead, ""); err != nil {
		return httpapi.Problemf(httpapi.ErrForbidden, "the token that created this link is no longer accepted (%v); %s", err, remedyLogin)
	}
	secret, cookie := s.logins.newSession(g, r.Caller().Token)
	s.setCookie(w, cookie, sessionLifetime)
	r.ChangeLog().Info("page session started", "token", r.Caller().Token)
	return admin.WriteJSON(w, map[string]string{"session": secret})
}

// endSession logs out. It succeeds even if the session has already ended.
func (s *Sessions) endSession(w http.ResponseWriter, r *admin.Request) error {
	secret, _ := sessionOf(r.Request)
	if _, ok := s.logins.take(sessionSecret, secret); ok {
		r.ChangeLog().Info("page session ended")
	}
	s.setCookie(w, "", -time.Second)
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (s *Sessions) setCookie(w http.ResponseWriter, value string, lifetime time.Duration) {
	http.SetCookie(w, &http.Cookie{
		Name:     s.cookieName,
		Value:    value,
		Path:     "/",
		MaxAge:   int(lifetime.Seconds()),
		Secure:   !s.isLocal,
		HttpOnly: true,
		SameSite: http.SameSiteLaxMode,
	})
}

// Resolve replaces the secret of a session by the token that it stands for. It returns other
// requests unchanged. It is the function for [admin.Config.ResolveSession].
func (s *Sessions) Resolve(r *http.Request, rt admin.Route) (*http.Request, error) {
	secret, ok := sessionOf(r)
	if !ok {
		if rt.IsPageFile() && !strings.HasSuffix(r.URL.Path, ".json") {
			return s.resolveCookie(r), nil
		}
		return r, nil
	}
	g, ok := s.logins.find(sessionSecret, secret)
	if !ok {
		return r, httpapi.Problemf(httpapi.ErrNoToken, "the session has ended; %s", remedyLogin)
	}
	if rt.Invites() && !g.mayInvite {
		return r, httpapi.Problemf(httpapi.ErrForbidden, "this session may not invite sites; log in with a link from %s", message.Run("page").With("--invite").Mention())
	}
	if !rt.AllowsSession() && !rt.Invites() {
		return r, httpapi.Problemf(httpapi.ErrForbidden, "a session of the web page does not permit this request; use a token")
	}
	return withGrant(r, g), nil
}

// resolveCookie authorizes a request for a static file by the session's cookie. It ignores a cookie that
// is no longer valid, so that the browser asks for a token instead.
func (s *Sessions) resolveCookie(r *http.Request) *http.Request {
	cookie, err := r.Cookie(s.cookieName)
	if err != nil {
		return r
	}
	if g, ok := s.logins.find(cookieSecret, cookie.Value); ok {
		if resolved := withGrant(r, g); s.authorize.Check(resolved, httpapi.RightRead, "") == nil {
			return resolved
		}
	}
	return r
}

func sessionOf(r *http.Request) (secret string, ok bool) {
	return strings.CutPrefix(r.Header.Get("Authorization"), httpapi.SessionScheme)
}

// mayInviteKey is the context key for the field mayInvite of a session's grant.
type mayInviteKey struct{}

// MayInvite reports whether a request that [Sessions.Resolve] has returned could invite sites, as far as its session
// decides that. It is true for a request without a session. The token's rights apply in either case.
func MayInvite(r *http.Request) bool {
	may, isSession := r.Context().Value(mayInviteKey{}).(bool)
	return may || !isSession
}

func withGrant(r *http.Request, g grant) *http.Request {
	r = r.Clone(context.WithValue(r.Context(), mayInviteKey{}, g.mayInvite))
	r.Header.Set("Authorization", g.authorization)
	return r
}
