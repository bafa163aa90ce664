package httplink

import (
	"net/http"
	"net/http/httputil"
	"net/url"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/linktest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// startProxy starts a reverse proxy in front of a collector. Unless rejectWith is 0, the proxy rejects
// queries with that status and no body.
func startProxy(t *testing.T, c *linktest.Collector, rejectWith int) link.Endpoint {
	t.Helper()
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: c.Endpoint.Address})
	proxy.Transport = simnet.Client(t).Transport
	server := simnet.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == "RELAY-ASK" && rejectWith != 0 {
			w.WriteHeader(rejectWith)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	return link.Endpoint{Address: server.Listener.Addr().String()}
}

// A caller sends its files again after CodeNotAcknowledged. Behind a proxy, that must not go on forever.
func TestQueryBehindAReverseProxy(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		for status, codes := range map[int][]string{
			0:                           {"", ""},
			http.StatusMethodNotAllowed: {link.CodeQueryBlocked, link.CodeQueryBlocked},
			http.StatusBadRequest:       {link.CodeNotAcknowledged, link.CodeQueryBlocked, link.CodeQueryBlocked}, // like Node.js
		} {
			l, o := newTestPool(t).Open(startProxy(t, linktest.StartAcknowledgingCollector(t), status)), linktest.NewOffer("a", 1)
			for i, want := range codes {
				if r := l.Send(t.Context(), []link.Offer{o})[0]; r.Err != nil || !r.Receipt.Retain {
					t.Fatalf("status %d: got %+v", status, r)
				}
				got := ""
				if _, err := l.Ask(t.Context(), "", []string{o.Key}); err != nil {
					got = link.ErrorOf(err).Code
				}
				if got != want {
					t.Errorf("status %d, query %d: got the code %q, want %q", status, i+1, got, want)
				}
			}
		}
	})
}
