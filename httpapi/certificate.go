package httpapi

import (
	"context"
	"net/http"
)

const pathCertificate = "/v1/certificate"

// CertificateRequest is the body of POST /v1/certificate.
type CertificateRequest struct {
	Key []byte `json:"key"` // the public half of a client node's key pair
}

// certificate certifies the public key of a client node and responds with the result of
// AdminConfig.Certify.
func (a *admin) certificate(w http.ResponseWriter, r *http.Request) error {
	if a.cfg.Certify == nil {
		return Problemf(ErrNotFound, "this node cannot issue certificates because it has no network key")
	}
	var req CertificateRequest
	if err := readBody(r, &req); err != nil {
		return err
	}
	credentials, err := a.cfg.Certify(r.Context(), req.Key)
	if err != nil {
		return Problemf(ErrInvalid, "%v", err)
	}
	return writeJSON(w, credentials)
}

// Certificate asks a member to certify the public key of a client node, and decodes the response
// into credentials.
func (c *Client) Certificate(ctx context.Context, key []byte, credentials any) error {
	return c.call(ctx, http.MethodPost, pathCertificate, CertificateRequest{key}, credentials, 0)
}
