package httpapi

import (
	"context"
	"errors"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

func TestAddressOfRoundTrip(t *testing.T) {
	t.Parallel()
	for _, address := range []string{"10.0.0.1:80", "[fd00::1]:80", "n1.example:10100"} {
		if node, got := CutAddress(address); node != "" || got != address {
			t.Errorf("CutAddress(%s): got address %s, node %q", address, got, node)
		}
		if node, got := CutAddress(AddressOf("7c9e-1", address)); node != "7c9e-1" || got != address {
			t.Errorf("round trip of %s: got address %s, node %q", address, got, node)
		}
	}
}

func TestSecureDialHasADeadline(t *testing.T) {
	t.Parallel()
	bounded := make(chan bool, 1)
	transport := NewTransport(DialConfig{Access: Access{Secure: func(ctx context.Context, _ string, _ Dial) (net.Conn, error) {
		_, ends := ctx.Deadline()
		bounded <- ends
		return nil, ErrPlainOnly
	}}})
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://127.0.0.1:1/", nil)
	if err != nil {
		t.Fatal(err)
	}
	if resp, err := transport.RoundTrip(req); !errors.Is(err, ErrPlainOnly) {
		t.Errorf("RoundTrip = %v, %v, want ErrPlainOnly", resp, err)
	}
	if !<-bounded {
		t.Error("the context has no deadline, so a hung node would hold the connection forever")
	}
}

// A failed handshake may cost a second connection, which takes long through a tunnel on a slow link.
func TestTimeoutsPauseDuringASecondDial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		transport := NewTransport(DialConfig{Access: Access{
			Route: func(context.Context, dial.Dialer, string) (net.Conn, error) {
				time.Sleep(2 * handshakeTimeout)
				conn, _ := net.Pipe()
				return conn, nil
			},
			Secure: func(ctx context.Context, address string, connect Dial) (net.Conn, error) {
				_, _ = connect(ctx, address)
				_, _ = connect(ctx, address)
				return nil, ctx.Err()
			},
		}})
		ctx, cancel := WithResponseTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := transport.DialTLSContext(ctx, "tcp", "hub.test:443"); err != nil {
			t.Error(err)
		}
	})
}
