package httpapi

import (
	"context"
	"errors"
	"net"
	"net/http"
	"testing"
)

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
