package transfer

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func TestBlackHoleCostsTheDialTimeout(t *testing.T) {
	t.Parallel()
	to := link.Endpoint{Address: nodetest.BlackHole(t, "127.0.0.1:0").String()}
	s := newTestClient(t, func(p *timeouts) { p.dial = 100 * time.Millisecond })
	within(t, time.Minute, func() {
		_, err := s.Put(t.Context(), to, offerOf("a", []byte("x")))
		wantLinkError(t, err, link.Refused, link.CodeUnreachable)
	})
}
