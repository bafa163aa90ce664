package tunnel

import (
	"context"
	"errors"
	"net"
	"net/http/httptrace"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// The hooks of a delivery decide whether its file may have arrived, so they must see no other request.
func TestRequestsToOtherMembersDoNotCallTheHooksOfTheCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int32
		refuse := func(context.Context, dial.Dialer, string) (net.Conn, error) {
			requests.Add(1)
			return nil, dialError(errors.New("refused"))
		}
		g := NewGateway(GatewayConfig{
			Access:  httpapi.Access{Route: refuse},
			Table:   func() fsm.Table { return fsm.Table{} },
			Members: func() map[string]string { return map[string]string{"n2": "127.0.0.1:1"} },
		})
		defer g.Close()
		ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{
			GetConn: func(address string) { t.Errorf("the caller's hook saw a request to %s", address) },
		})

		_, err := g.Dial(ctx, dial.Dialer{}, AdminAddress("site"))
		lists := requests.Swap(0)
		if err == nil || lists == 0 {
			t.Errorf("got %v, want a request for the list of sites and then an error", err)
		}

		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		g.findElsewhere(ctx, origin{node: "site"}, nil)
		<-ctx.Done()
		if requests.Load() == 0 {
			t.Error("the gateway has not asked for parked connections")
		}
	})
}
