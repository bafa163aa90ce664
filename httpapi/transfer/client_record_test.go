package transfer

import (
	"context"
	"crypto/tls"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/compress"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/link"
)

// recordMeter measures the longest write below a TLS connection, which is its longest record.
type recordMeter struct {
	net.Conn
	longest *atomic.Int64
}

func (m recordMeter) Write(p []byte) (int, error) {
	m.longest.Store(max(m.longest.Load(), int64(len(p))))
	return m.Conn.Write(p)
}

func (m recordMeter) NetConn() net.Conn { return m.Conn }

// A broken connection loses its incomplete record, so a record must take less than two seconds at 16 kbit/s.
func TestUncompressedRecordsAreShortOnlyOnASlowPath(t *testing.T) {
	t.Parallel()
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = io.WriteString(w, legacySuccess)
	}))
	t.Cleanup(server.Close)
	config := &tls.Config{RootCAs: server.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs, ServerName: "example.com"}
	content := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)

	for beyond, want := range map[time.Duration]struct{ least, most int64 }{0: {16 << 10, 17 << 10}, 2 * time.Second: {2000, 4000}} {
		var longest atomic.Int64
		client := NewClient(ClientConfig{Compress: compress.Never, Access: httpapi.Access{
			Route: func(ctx context.Context, d dial.Dialer, address string) (net.Conn, error) {
				conn, err := dial.Dialer{}.Dial(ctx, address)
				if err != nil {
					return nil, err
				}
				return dial.Through(conn, dial.Relay{Address: address, Beyond: beyond, Stall: d.Stall}), nil
			},
			Secure: func(ctx context.Context, address string, dialTCP httpapi.Dial) (net.Conn, error) {
				conn, err := dialTCP(ctx, address)
				if err != nil {
					return nil, err
				}
				return tls.Client(recordMeter{conn, &longest}, config), nil
			},
			MayGoOn: func(conn net.Conn) bool { _, isTLS := conn.(*tls.Conn); return isTLS }, // like the real guard
		}})
		t.Cleanup(client.Close)
		if _, err := client.Put(t.Context(), link.Endpoint{Address: server.Listener.Addr().String()}, offerOf("f", content)); err != nil {
			t.Fatal(err)
		}
		if got := longest.Load(); got < want.least || got > want.most {
			t.Errorf("%v behind a proxy: the longest record has %d bytes, want %d to %d", beyond, got, want.least, want.most)
		}
	}
}
