package httpapi

import (
	"context"
	"net/http"
)

const pathCertificate = "/v1/certificate"

// certificateRequest is the body of POST /v1/certificate.
type certificateRequest struct {
	Key []byte `json:"key"` // the public half of a client node's key pair
}

// certificate certifies the public key of a client node and responds with the result of
// AdminConfig.Certify.
func (a *admin) certificate(w http.ResponseWriter, r *http.Request) error {
	if a.cfg.Certify == nil {
		return problemf(ErrNotFound, "this node cannot issue certificates because it has no network key")
	}
	var req certificateRequest
	if err := readBody(r, &req); err != nil {
		return err
	}
	credentials, err := a.cfg.Certify(r.Context(), req.Key)
	if err != nil {
		return problemf(ErrInvalid, "%v", err)
	}
	return writeJSON(w, credentials)
}

// Certificate asks a member to certify the public key of a client node, and decodes the response
// into credentials.
func (c *Client) Certificate(ctx context.Context, key []byte, credentials any) error {
	return c.call(ctx, http.MethodPost, pathCertificate, certificateRequest{key}, credentials, 0)
}
