package transfer

import (
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/patch"
	"github.com/bucket-relay/bucket-relay/spool"
)

// methodPatched delivers a file as a patch. It is not a PUT with a Content-Encoding, because the Node.js collector
// may have taken over the address, and would store the patch as the file.
const methodPatched = "RELAY-PATCH"

// putPatched receives a file, or the rest of it, as a patch. The inbox gets the same bytes as from a PUT or PATCH.
func (c *Collector) putPatched(r *http.Request, body io.Reader) (responseFunc, error) {
	d, err := c.readDelivery(r)
	if err != nil {
		return nil, err
	}
	var digest, proof *spool.Digest
	p := headerParser{h: r.Header}
	p.read(headerBase, func(s string) (err error) { digest, err = parseDigest(s); return })
	p.read(headerBaseProof, func(s string) (err error) { proof, err = parseDigest(s); return })
	namesBase := digest != nil && proof != nil
	namesFile := d.Digest != nil && d.Key != ""
	completesFile := d.complete && d.Size >= max(d.offset, 0)
	switch {
	case p.err != nil:
		return nil, p.err
	case !namesBase || !namesFile || !completesFile:
		return nil, fmt.Errorf("%w: %s must complete a file, and needs %s, %s, %s, %s and %s", httpapi.ErrBadHeader,
			methodPatched, headerBase, headerBaseProof, headerDigest, headerKey, headerLength)
	}
	// The inbox comes first. It applies its limits, and recognizes a retry whose file has replaced the base.
	var st spool.Staging
	if d.offset < 0 {
		d.offset = 0
		st, err = d.inbox().Begin(d.arrival())
	} else {
		st, err = d.inbox().Resume(d.arrival(), d.offset)
	}
	if err != nil {
		return c.finish(d, nil, err, nil)
	}
	defer func() { _ = st.Keep() }() // if the base is unusable, the whole file can resume the upload
	respond, err := c.applyPatch(d, st, body, *digest, *proof)
	if isPatchFailure(err) {
		// All causes get the same response, so that it reveals nothing about the file in the inbox.
		c.cfg.Logger.Debug("cannot apply a patch", "item", d.Key, "name", d.Name, "err", err)
		return nil, httpapi.ErrPatchRejected
	}
	return respond, err
}

// applyPatch builds the file in st and publishes it. It reads the body only if the sender has the base.
func (c *Collector) applyPatch(
	d *delivery, st spool.Staging, body io.Reader, digest spool.Digest, proof patch.Proof,
) (responseFunc, error) {
	base, err := c.cfg.OpenBase(d.arrival())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", patch.ErrBase, err)
	}
	content := &patchedBody{base: base}
	defer content.closeBase()
	content.target, err = patch.NewReader(body, patch.File{ReaderAt: base, Size: base.Size(), Digest: digest}, proof,
		patch.Target{Size: d.Size, Digest: *d.Digest, Offset: d.offset})
	if err != nil {
		return nil, err
	}
	respond, err := c.finish(d, st, nil, content)
	if isPatchFailure(err) {
		_, _ = io.CopyN(io.Discard, body, d.Size) // a sender that is still writing would see only a broken connection
	}
	return respond, err
}

func isPatchFailure(err error) bool {
	return errors.Is(err, patch.ErrBase) || errors.Is(err, patch.ErrMalformed) || errors.Is(err, spool.ErrDigest)
}

// patchedBody closes the base at the end of the target, because Windows cannot replace an open file.
type patchedBody struct {
	target *patch.Reader
	base   spool.Base // nil once it is closed
}

// Read implements io.Reader.
func (b *patchedBody) Read(p []byte) (int, error) {
	n, err := b.target.Read(p)
	if err != nil {
		b.closeBase()
	}
	return n, err
}

func (b *patchedBody) closeBase() {
	if b.base != nil {
		_ = b.base.Close() // nothing was written
		b.base = nil
	}
}
