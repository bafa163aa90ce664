package transfer

import (
	"context"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// Two client nodes may use the same address one after the other. A request for the second node must
// not use a connection on which the first node authenticated.
func TestThreatConnectionsAreKeptByNode(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var tokens []string
		server := simnet.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			mu.Lock()
			defer mu.Unlock()
			tokens = append(tokens, r.Header.Get("Authorization"))
			if strings.Contains(r.Host, "+") {
				t.Errorf("Host is %q, want it without the node id", r.Host)
			}
			_, _ = io.Copy(io.Discard, r.Body)
			_, _ = io.WriteString(w, legacySuccess)
		}))
		var dialled []string
		access := httpapi.Access{
			Secure: func(ctx context.Context, address string, dial httpapi.Dial) (net.Conn, error) {
				node, hostPort := httpapi.CutAddress(address)
				mu.Lock()
				dialled = append(dialled, node)
				mu.Unlock()
				return dial(ctx, hostPort)
			},
			Token: func(address string) string {
				if node, _ := httpapi.CutAddress(address); node != "" {
					return ""
				}
				return "t"
			},
		}
		s := newClientWith(t, ClientConfig{Access: access})
		for _, node := range []string{"", "a", "a", "b", "", "a"} {
			if _, err := s.Put(t.Context(), link.Endpoint{Address: server.Listener.Addr().String(), Node: node}, offerOf("f", []byte("x"))); err != nil {
				t.Fatal(err)
			}
		}
		if want := []string{"", "a", "b"}; !slices.Equal(dialled, want) {
			t.Errorf("connections to %q, want %q", dialled, want)
		}
		if want := []string{"Bearer t", "", "", "", "Bearer t", ""}; !slices.Equal(tokens, want) {
			t.Errorf("got the tokens %q, want %q", tokens, want)
		}
	})
}
