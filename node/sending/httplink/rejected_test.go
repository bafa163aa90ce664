package httplink

import (
	"net/http"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func TestFileIsNotSentAgainWhileAProbeIsRejected(t *testing.T) {
	t.Parallel()
	for code, rejection := range map[string]error{
		link.CodeNoToken: httpapi.ErrNoToken, link.CodeForbidden: httpapi.ErrForbidden, link.CodePaused: httpapi.Pause{}.Problem(),
	} {
		simnet.Run(t, code, func(t *testing.T) {
			s := newSwitchable(t, func(w http.ResponseWriter, r *http.Request) { httpapi.WriteProblem(w, r, rejection) })
			s.Collector = "c"
			l := newPoolWith(t, Config{}).Open(s.Endpoint)
			for range 3 {
				wantCodes(t, l, []string{"a"}, code)
			}
			s.wantRequests(t, "PUT /a", "GET /", "GET /")

			accept, _ := relayHandler(t, false)
			s.set(accept)
			wantCodes(t, l, []string{"a"}, "")
			wantCodes(t, l, []string{"b"}, "")
			s.wantRequests(t, "GET /", "PUT /a", "PUT /b")
		})
	}
}
