package transfer

import (
	"context"
	"net/http"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Settle sends the watermarks of an outbox to a collector without a file, so that the collector can
// drop the ledger rows below them. It must not be called for a legacy collector, which stores any
// request as a file.
//
// The request is a HEAD for the id at the last watermark, which collectors of every release
// understand. The response is irrelevant. An error is a *SendError and means that none arrived.
func (s *Sender) Settle(ctx context.Context, peer Peer, outbox spool.SpoolID, marks []spool.Mark) error {
	if len(marks) == 0 {
		return nil
	}
	req, err := s.newRequest(http.MethodHead, peer, "settled")
	if err != nil {
		return err
	}
	last := marks[len(marks)-1]
	req.Header.Set(headerKey, formatKey(spool.ID{Spool: outbox, Epoch: last.Epoch, Seq: last.Seq}.String()))
	req.Header.Set(headerSettled, formatMarks(marks))
	resp, err := s.keep.RoundTrip(req.WithContext(ctx))
	if err != nil {
		return unreachable(ctx, err)
	}
	_ = resp.Body.Close() // the response to a HEAD has no body
	return nil
}
