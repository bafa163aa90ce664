package access

import (
	"cmp"
	"net/http"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// Handlers returns the handlers of the admin API for tokens, grants and certificates.
func (t Tokens) Handlers() admin.Handlers {
	handlers := admin.Handlers{
		"GET /v1/ca":               t.serveCA,
		"GET /v1/tokens":           admin.On(t.records, Records.serveList),
		"POST /v1/tokens":          t.serveNew,
		"DELETE /v1/tokens/{id}":   admin.On(t.records, Records.serveRevoke),
		"POST /v1/internal/tokens": admin.OnParsed(t.records, t.parseRecord, Records.servePut),
		"POST /v1/certificate":     t.serveCertificate,
	}
	if !t.static {
		handlers["POST /v1/internal/grants"] = admin.OnParsed(t.records, admin.Body, Records.servePutGrants)
		handlers["POST /v1/internal/devices"] = admin.OnParsed(t.records, admin.Body, Records.servePutDevice)
		handlers["POST /v1/internal/approvals"] = admin.OnParsed(t.records, admin.Body, Records.servePutApprovals)
	}
	return handlers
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

// parseRecord reads the record of a token that another member has created.
func (t Tokens) parseRecord(r *admin.Request) (httpapi.Token, error) {
	record, err := admin.Body[httpapi.Token](r)
	if err != nil {
		return record, err
	}
	_, err = recordOf(record)
	return record, cmp.Or(t.requireRecords(), err)
}

func (rs Records) servePut(w http.ResponseWriter, r *admin.Request, record httpapi.Token) error {
	if err := rs.PutToken(r.Context(), record); err != nil {
		return err
	}
	return admin.Changed(w, r, "token recorded", record.ID)
}

func (rs Records) servePutGrants(w http.ResponseWriter, r *admin.Request, list httpapi.GrantList) error {
	if err := rs.writeGrants(r.Context(), list.Grants); err != nil {
		return err
	}
	return admin.Changed(w, r, "rights of sites recorded", "")
}

func (rs Records) serveList(w http.ResponseWriter, r *admin.Request) error {
	all, err := rs.Tokens(r.Context())
	if err != nil {
		return err
	}
	if all.Tokens == nil {
		all.Tokens = []httpapi.Token{}
	}
	return admin.WriteJSON(w, all)
}

func (rs Records) serveRevoke(w http.ResponseWriter, r *admin.Request) error {
	if err := rs.RevokeToken(r.Context(), r.PathValue("id")); err != nil {
		return err
	}
	return admin.Changed(w, r, "token revoked", r.PathValue("id"))
}

// serveCertificate certifies the public key of a client node. The response also has a site's next token, if one is due.
func (t Tokens) serveCertificate(w http.ResponseWriter, r *admin.Request) error {
	ring, err := t.Ring()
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
	if err := checkCallerKey(r.Context(), ring); err != nil {
		return err
	}
	if req.DryRun {
		if err := t.admitDevice(r, token, req); err != nil {
			return err
		}
		return admin.WriteJSON(w, Certified{Credentials: keyring.Credentials{Certificate: [][]byte{}, Keys: []keyring.PublicKey{}}})
	}
	if err := keyring.CheckPublicKey(req.Key); err != nil { // an invalid request must not use up the invitation
		return httpapi.Problemf(httpapi.ErrInvalid, "%v", err)
	}
	if err := t.admitDevice(r, token, req); err != nil {
		return err
	}
	var asker device
	if req.NewKey {
		asker = device{ring, keyring.ProvenID(r.TLS, req.Key)}
	}
	var out Certified
	if records, err := t.records(); err == nil { // a starting member renews nothing, and the site asks again
		signed := records.withProvenRevision(peerOf(r.Context()).signed)
		out.HasLostChanges = records.hasLostChanges(r.Context(), signed)
		if next, due := records.nextToken(r.Context(), signed, asker); due {
			if next.Key != token.Key {
				r.ChangeLog().Info("site carried over to the new network key", "site", next.Holder, "node", asker.node, "network_key", next.Key)
			}
			token = next
			out.Token = ring.SignAgain(next, next.Key)
		}
	}
	issue := ring.Issue
	if isOfSite := token.Holder != "" && !token.May(keyring.ScopeAdmin); isOfSite && isCommand(r) {
		issue = ring.IssueToCommand
	}
	out.Credentials, err = issue(req.Key, token, time.Now())
	if err != nil {
		return httpapi.Problemf(httpapi.ErrInvalid, "%v", err)
	}
	return admin.WriteJSON(w, out)
}
