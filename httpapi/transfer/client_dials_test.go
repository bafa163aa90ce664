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
	t        *testing.T
	client   *Client
	to       link.Endpoint
	offer    link.Offer
	dials    atomic.Int32
	requests sync.WaitGroup
}

// newSlowDialRig returns a rig with one idle connection. If failing is positive, the dial with that number fails.
func newSlowDialRig(t *testing.T, failing int32) *slowDialRig {
	r := &slowDialRig{t: t, offer: offerOf("a", []byte("text"))}
	receipt := mustJSON(t, receiptOf(r.offer))
	r.to = serveFunc(t, func(w http.ResponseWriter, req *http.Request) {
		_, _ = io.Copy(io.Discard, req.Body)
		time.Sleep(slowResponse)
		w.WriteHeader(http.StatusCreated)
		_, _ = w.Write(receipt)
	})
	route := func(ctx context.Context, d dial.Dialer, address string) (net.Conn, error) {
		n := r.dials.Add(1)
		time.Sleep(slowDial)
		if n == failing {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: errors.New("no route")}
		}
		return d.Dial(ctx, address)
	}
	r.client = newClientWith(t, ClientConfig{Access: httpapi.Access{Route: route}})
	r.put()
	return r
}

func (r *slowDialRig) put() {
	if _, err := r.client.Put(r.t.Context(), r.to, r.offer); err != nil {
		r.t.Error(err)
	}
}

// keepSending starts senders that each make one request after the other.
func (r *slowDialRig) keepSending(senders, requestsEach int) {
	for range senders {
		r.requests.Go(func() {
			for range requestsEach {
				r.put()
				time.Sleep(time.Millisecond) // a waiting request learns that it has got the connection
			}
		})
		time.Sleep(slowResponse / 10)
	}
}

// finish waits for the requests and their dials, and returns the number of dials.
func (r *slowDialRig) finish() int32 {
	r.requests.Wait()
	time.Sleep(2 * slowDial)
	return r.dials.Load()
}

func TestSlowDialsOpenNoMoreConnectionsThanRequestsInFlight(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		r := newSlowDialRig(t, 0)
		r.keepSending(3, 12)
		if got := r.finish(); got != 3 {
			t.Errorf("three senders caused %d dials", got)
		}
	})
}

func TestRequestDialsAgainIfTheSpareDialFails(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		r := newSlowDialRig(t, 2)
		r.keepSending(2, 20)
		if got := r.finish(); got != 3 {
			t.Errorf("got %d dials, want one for each sender and one that fails", got)
		}
	})
}
