package transfer

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

const (
	slowDial     = 10 * time.Second
	slowResponse = time.Second
)

// slowDialRig is a client whose dials take much longer than its requests.
type slowDialRig struct {
	t      *testing.T
	client *Client
	to     link.Endpoint
	offer  link.Offer
	dials  atomic.Int32
	isDown atomic.Bool // dials fail
}

func newSlowDialRig(t *testing.T, secure secureFunc) *slowDialRig {
	r := &slowDialRig{t: t, offer: offerOf("a", []byte("text"))}
	receipt := mustJSON(t, receiptOf(r.offer))
	r.to = serveFunc(t, func(w http.ResponseWriter, req *http.Request) {
		_, _ = io.Copy(io.Discard, req.Body)
		time.Sleep(slowResponse)
		w.WriteHeader(http.StatusCreated)
		_, _ = w.Write(receipt)
	})
	r.client = newClientWith(t, ClientConfig{Access: httpapi.Access{Route: r.route, Secure: secure}})
	return r
}

func (r *slowDialRig) route(ctx context.Context, d dial.Dialer, address string) (net.Conn, error) {
	r.dials.Add(1)
	select {
	case <-ctx.Done():
	case <-time.After(slowDial):
	}
	if ctx.Err() != nil || r.isDown.Load() {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: errors.New("no route")}
	}
	return d.Dial(ctx, address)
}

func (r *slowDialRig) mustPut() {
	if _, err := r.client.Put(r.t.Context(), r.to, r.offer); err != nil {
		r.t.Error(err)
	}
}

// leaveSpareDial makes a request that ends halfway through its dial.
func (r *slowDialRig) leaveSpareDial() {
	ctx, cancel := context.WithTimeout(r.t.Context(), slowDial/2)
	defer cancel()
	if _, err := r.client.Put(ctx, r.to, r.offer); err == nil {
		r.t.Fatal("the request has succeeded without a connection")
	}
}

func (r *slowDialRig) wantDials(want int32) {
	r.t.Helper()
	if got := r.dials.Load(); got != want {
		r.t.Errorf("got %d dials, want %d", got, want)
	}
}

func TestSlowDialsOpenOneConnectionForEachSender(t *testing.T) {
	const senders, requestsEach = 3, 12
	for name, secure := range map[string]secureFunc{"http": nil, "https": unsecured} {
		simnet.Run(t, name, func(t *testing.T) {
			r := newSlowDialRig(t, secure)
			r.mustPut()
			var running sync.WaitGroup
			for range senders {
				running.Go(func() {
					for range requestsEach {
						r.mustPut()
						time.Sleep(time.Millisecond) // lets the GotConn hook of a waiting request run first
					}
				})
				time.Sleep(slowResponse / 10)
			}
			running.Wait()
			r.wantDials(senders)
		})
	}
}

func TestRequestFailsWithTheSpareDial(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		r := newSlowDialRig(t, nil)
		r.isDown.Store(true)
		r.leaveSpareDial()
		_, err := r.client.Put(t.Context(), r.to, r.offer)
		if err == nil || link.ErrorOf(err).Code != link.CodeUnreachable {
			t.Errorf("got %v, want the error of the dial", err)
		}
		r.wantDials(1)
	})
}

func TestCloseDoesNotEndARequestThatWaitsForASpareDial(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		r := newSlowDialRig(t, nil)
		r.leaveSpareDial()
		time.AfterFunc(slowDial/10, r.client.Close)
		r.mustPut()
		r.wantDials(2)
	})
}
