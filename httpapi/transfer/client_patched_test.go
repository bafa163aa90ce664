package transfer

import (
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// A collector stops reading a patch for as long as it copies from a large base.
func TestLongCopyIsNotAStalledLink(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		o := offerOf("log", make([]byte, 4*simnet.BufferBytes))
		o.Patch = &link.Patch{BaseSize: 1 << 30, Size: o.Size, Locate: func(int64) (int64, error) { return 0, nil }}
		o.Size += o.Patch.BaseSize
		receipt := mustJSON(t, receiptOf(o))
		to := serveFunc(t, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.CopyN(io.Discard, r.Body, 1)
			time.Sleep(8 * stallTimeout)
			_, _ = io.Copy(io.Discard, r.Body)
			_, _ = w.Write(receipt)
		})
		if _, err := newTestClient(t).Put(t.Context(), to, o); err != nil {
			t.Fatal(err)
		}
	})
}
