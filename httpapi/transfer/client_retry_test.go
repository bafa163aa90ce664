package transfer

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// serveOnce responds to one request with a receipt and leaves the connection open.
func serveOnce(t *testing.T, c *rawConn, o link.Offer) {
	if err := c.readWhole(); err == nil {
		c.respond(201, mustJSON(t, receiptOf(o)))
	}
}

func TestDeadIdleConnectionIsRetried(t *testing.T) {
	t.Parallel()
	for name, size := range map[string]int{"empty": 0, "small": 100, "announced": 4 << 20} {
		simnet.Run(t, name, func(t *testing.T) {
			first, second := offerOf("a", []byte("x")), offerOf("b", bytesOf(size))
			w := newRawServer(t, func(c *rawConn) {
				serveOnce(t, c, first)
				_, _ = c.br.Peek(1) // wait for the start of the second request
			}, func(c *rawConn) {
				head, err := c.readHead()
				if err != nil {
					return
				}
				if head.Header.Get("Expect") != "" {
					c.respond(100, nil)
				}
				_, _ = io.Copy(io.Discard, head.Body)
				c.respond(201, mustJSON(t, receiptOf(second)))
			})
			s := newTestClient(t)
			for _, o := range []link.Offer{first, second} {
				if _, err := s.Put(t.Context(), w.endpoint(), o); err != nil {
					t.Fatalf("%s: %v", o.Name, err)
				}
			}
			w.wantAccepted(t, 2)
		})
	}
}

func TestRetryToAClosedPortStaysUnknown(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		o := offerOf("a", []byte("x"))
		var w *rawServer
		w = newRawServer(t, func(c *rawConn) {
			serveOnce(t, c, o)
			_ = c.readWhole() // the client must assume that the file was published
			_ = w.ln.Close()
		})
		s := newTestClient(t)
		if _, err := s.Put(t.Context(), w.endpoint(), o); err != nil {
			t.Fatal(err)
		}
		_, err := s.Put(t.Context(), w.endpoint(), o)
		wantLinkError(t, err, link.Unknown, link.CodeUnreachable)
	})
}

func TestLargeBodyIsNotResentAutomatically(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		first, big := offerOf("a", []byte("x")), offerOf("b", bytesOf(2<<20))
		w := newRawServer(t, func(c *rawConn) {
			serveOnce(t, c, first)
			if _, err := c.readHead(); err == nil { // send no 100 Continue, so that the client sees no response at all
				_, _ = io.CopyN(io.Discard, c.br, 1<<20)
				c.reset()
			}
		}, func(c *rawConn) {
			t.Error("the body was sent again from its beginning, where it should have been resumed")
		})
		s := newTestClient(t)
		if _, err := s.Put(t.Context(), w.endpoint(), first); err != nil {
			t.Fatal(err)
		}
		_, err := s.Put(t.Context(), w.endpoint(), big)
		wantLinkError(t, err, link.Unknown, link.CodeCut)
	})
}

// The collector may have published the file before it crashed. If it rejects the retry after its
// restart, the file must not go to another collector as if it had never arrived.
func TestRejectionOfARetriedRequestIsUnknown(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		o := offerOf("a", []byte("text"))
		put := func(s *Client, to link.Endpoint) error {
			_, err := s.Put(t.Context(), to, o)
			return err
		}
		putBatch := func(s *Client, to link.Endpoint) error {
			results, _ := s.PutBatch(t.Context(), to, []link.Offer{o})
			return results[0].Err
		}
		busy := func(c *rawConn) {
			c.respond(http.StatusServiceUnavailable, mustJSON(t, httpapi.ProblemOf(httpapi.ErrBusy)))
		}
		for name, c := range map[string]struct {
			send     func(*Client, link.Endpoint) error
			response func(*rawConn)
		}{
			"503":           {put, busy},
			"404":           {put, func(c *rawConn) { c.respond(http.StatusNotFound, nil) }},
			"503 for batch": {putBatch, busy},
			"503 in a line": {putBatch, func(c *rawConn) {
				line := encodeResults([]spool.Result{{Err: spool.ErrUnavailable}})
				_, _ = fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n%s", resultsType, len(line), line)
			}},
		} {
			w := newRawServer(t, func(conn *rawConn) {
				_ = conn.readWhole()
				c.response(conn)
				_ = conn.readWhole()
			}, func(conn *rawConn) {
				_ = conn.readWhole()
				c.response(conn)
			})
			s := newTestClient(t)
			for try := range 2 {
				e, _ := errors.AsType[*link.Error](c.send(s, w.endpoint()))
				if repeated := w.accepted() == 2; e == nil || (e.Outcome == link.Unknown) != repeated {
					t.Errorf("%s, request %d, repeated %v: %+v", name, try, repeated, e)
				}
			}
		}
	})
}
