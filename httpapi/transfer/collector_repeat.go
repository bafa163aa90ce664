package transfer

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	"github.com/bucket-relay/bucket-relay/spool"
)

// maxExcessBytes is how much of a repeat is discarded beyond the size of the published file. A longer body breaks the
// connection.
const maxExcessBytes = 1 << 30

// checkRepeat returns beginErr, the error of Begin or Resume, unless that error would confirm a file that the inbox does
// not have. The inbox has compared only the headers with the published file. If they have no digest, checkRepeat reads
// and compares the body.
func (c *Collector) checkRepeat(d *delivery, beginErr error, body io.Reader) error {
	delivered, isRepeat := errors.AsType[*spool.DeliveredError](beginErr)
	if !isRepeat || d.Digest != nil || d.senderChecksReceipt() {
		return beginErr
	}
	published := delivered.Receipt
	rest := published.Size - d.offset
	hash := sha256.New()
	n, err := c.receive(hash, io.LimitReader(body, rest+1), d.offset, d.Size)
	if err != nil {
		return err
	}
	if n > rest {
		_, _ = io.CopyN(io.Discard, body, maxExcessBytes) // a sender that is still writing would miss the response, and retry
		return fmt.Errorf("%w: the body is longer than the published file", spool.ErrDigestConflict)
	}
	if d.complete && n < rest {
		return fmt.Errorf("%w: the body is shorter than the published file", spool.ErrDigestConflict)
	}
	isWholeFile := d.offset == 0 && n == rest // the inbox knows no digest of a piece
	if isWholeFile && spool.Digest(hash.Sum(nil)) != published.SHA256 {
		return fmt.Errorf("%w: the body differs from the published file", spool.ErrDigestConflict)
	}
	return beginErr
}

// senderChecksReceipt reports whether an outbox sends the file with its digest in the trailer. The outbox compares that
// digest with the receipt, so it need not send a large file twice.
func (d *delivery) senderChecksReceipt() bool {
	_, err := spool.ParseID(d.Key)
	return err == nil && d.digestFollows
}
