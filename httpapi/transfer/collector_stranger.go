package transfer

import (
	"net/http"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// A stranger is a sender that may deliver files, but learns only what has happened to its own files. Each response lists
// the fields that it keeps, so a new field is hidden by default.

func (c *Collector) isStranger(r *http.Request) bool {
	return c.cfg.IsStranger != nil && c.cfg.IsStranger(r)
}

// errStranger is returned for a request whose response would describe the inbox.
var errStranger = httpapi.Problemf(httpapi.ErrForbidden, "this inbox takes such requests only from its own user and root; "+
	"run the sender as that user, or give the inbox's node a network key, plain_from or `insecure: true`")

// concealReceipt returns the receipt for a stranger. It keeps Superseded, because the sender would otherwise delete a
// file that the inbox does not have. It does not say whose version the inbox has kept, or whether the content is equal.
func concealReceipt(r spool.Receipt) spool.Receipt {
	shown := spool.Receipt{
		ID:         r.ID,
		Name:       r.Name,
		Size:       r.Size,
		SHA256:     r.SHA256,
		Durability: r.Durability,
		Settled:    r.Settled,
		Superseded: r.Superseded,
		Duplicate:  r.Duplicate,
		Retain:     r.Retain,
	}
	if r.Superseded {
		shown.Winner = spool.UnknownSender
	}
	return shown
}

// concealProblem returns the problem for a stranger. It keeps a detail that concerns only the request.
func concealProblem(p *httpapi.Problem) *httpapi.Problem {
	if p.Status == http.StatusBadRequest || p.Status == http.StatusForbidden {
		return p
	}
	return &httpapi.Problem{
		Type:       p.Type,
		Title:      p.Title,
		Status:     p.Status,
		Code:       p.Code,
		RequestID:  p.RequestID,
		RetryAfter: p.RetryAfter,
		Paused:     p.Paused,
	}
}

// checkHost rejects a request for another host. It accepts the files of the Node.js uploader, which would lose a
// rejected file. No browser can send a request of that form.
func (c *Collector) checkHost(r *http.Request) error {
	if c.cfg.IsOwnHost == nil || c.cfg.IsOwnHost(r.Host, c.cfg.Cluster) || isFromLegacyUploader(r) {
		return nil
	}
	return httpapi.Problemf(httpapi.ErrForbiddenHost, "this inbox does not accept the host %.80q; use its registered or static address", r.Host)
}
