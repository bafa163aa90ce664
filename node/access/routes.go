package access

import (
	"net/http"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
)

// Handlers returns the handlers of the admin API for tokens and certificates.
func (t Tokens) Handlers() admin.Handlers {
	return admin.Handlers{
		"GET /v1/ca":               t.serveCA,
		"GET /v1/tokens":           t.serveList,
		"POST /v1/tokens":          t.serveNew,
		"DELETE /v1/tokens/{id}":   t.serveRevoke,
		"POST /v1/internal/tokens": t.servePut,
		"POST /v1/certificate":     t.serveCertificate,
	}
}

func (t Tokens) serveCA(w http.ResponseWriter, _ *admin.Request) error {
	ca, err := t.CA()
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/x-pem-file")
	_, _ = w.Write(ca) // the client may have disconnected
	return nil
}

func (t Tokens) serveNew(w http.ResponseWriter, r *admin.Request) error {
	var req httpapi.TokenRequest
	if err := r.Decode(&req); err != nil {
		return err
	}
	made, err := t.NewToken(r.Context(), req)
	if err != nil {
		return err
	}
	r.ChangeLog().Info("token created by request", "token", made.ID, "scopes", made.Scopes, "expires", made.Expires, "by", made.By)
	return admin.WriteJSON(w, made)
}

func (t Tokens) servePut(w http.ResponseWriter, r *admin.Request) error {
	var record httpapi.Token
	if err := r.Decode(&record); err != nil {
		return err
	}
	if err := t.PutToken(r.Context(), record); err != nil {
		return err
	}
	return admin.Changed(w, r, "token recorded", record.ID)
}

func (t Tokens) serveList(w http.ResponseWriter, r *admin.Request) error {
	all, err := t.Tokens(r.Context())
	if err != nil {
		return err
	}
	if all.Tokens == nil {
		all.Tokens = []httpapi.Token{}
	}
	return admin.WriteJSON(w, all)
}

func (t Tokens) serveRevoke(w http.ResponseWriter, r *admin.Request) error {
	if err := t.RevokeToken(r.Context(), r.PathValue("id")); err != nil {
		return err
	}
	return admin.Changed(w, r, "token revoked", r.PathValue("id"))
}

// serveCertificate certifies the public key of a client node. The response also has a site's next token, if one is due.
func (t Tokens) serveCertificate(w http.ResponseWriter, r *admin.Request) error {
	ring, err := t.ring()
	if err != nil {
		return httpapi.Problemf(httpapi.ErrNotFound, "this node cannot issue certificates because it has no network key")
	}
	var req httpapi.CertificateRequest
	if err := r.Decode(&req); err != nil {
		return err
	}
	token := peerOf(r.Context()).token
	if token.ID == "" {
		return httpapi.Problemf(httpapi.ErrInvalid, "a certificate request requires a token")
	}
	var out Certified
	if next, due := t.nextToken(r.Context(), token); due {
		token, out.Token = next, ring.SignAgain(next, next.Key)
	}
	if out.Credentials, err = ring.Issue(req.Key, token, time.Now()); err != nil {
		return httpapi.Problemf(httpapi.ErrInvalid, "%v", err)
	}
	return admin.WriteJSON(w, out)
}
