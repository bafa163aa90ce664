package transfer

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/url"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/apitest/wiretest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// A sender may send a small file as a chunked body and hold back the terminating chunk until
// their outbox has claimed the file. Collectors must keep accepting such requests.

// startHeldPut sends content without the terminating chunk, directly or through a proxy. It returns
// when the inbox has received all of content.
func startHeldPut(t *testing.T, content []byte, viaProxy bool) (*fakeInbox, *wiretest.Conn) {
	t.Helper()
	in, written := newFakeInbox(t), make(chan int, 1)
	in.write = func(p []byte) error { written <- len(p); return nil }
	addr := serveCollector(t, in, nil).addr
	if viaProxy {
		proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: addr})
		proxy.Transport = simnet.Client(t).Transport
		proxy.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
		addr = serveFunc(t, proxy.ServeHTTP).Address
	}
	c := wiretest.Dial(t, addr)
	c.Send(fmt.Sprintf("%x\r\n%s\r\n", len(content), content),
		"PUT /a HTTP/1.1", "Host: "+addr, "User-Agent: bucket-relay", "Transfer-Encoding: chunked",
		"Idempotency-Key: "+formatKey(testID), "Repr-Digest: "+formatDigest(sha256.Sum256(content)),
		fmt.Sprintf("Upload-Length: %d", len(content)))
	select {
	case n := <-written:
		if n != len(content) {
			t.Fatalf("the inbox got %d of %d bytes in its first write", n, len(content))
		}
	case <-time.After(time.Minute):
		t.Fatal("the inbox got nothing before the terminating chunk")
	}
	if _, published := in.file("a"); published {
		t.Fatal("the file was published before the terminating chunk")
	}
	return in, c
}

func TestHeldBodyIsPublishedAfterItsTerminatingChunk(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		for _, viaProxy := range []bool{false, true} {
			for _, size := range []int{1, expectAbove} {
				content := bytesOf(size)
				in, c := startHeldPut(t, content, viaProxy)
				c.Send("0\r\n\r\n")
				resp, body := c.ReadResponse()
				wantReceipt(t, resp.StatusCode, body, http.StatusCreated, testID, "a", string(content))
				if got, _ := in.file("a"); got != string(content) {
					t.Errorf("%d bytes arrived as %d", size, len(got))
				}
			}
		}
	})
}

func TestHeldBodyIsNotPublishedIfTheSenderDisconnects(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		for _, viaProxy := range []bool{false, true} {
			in, c := startHeldPut(t, []byte("text"), viaProxy)
			if err := c.Close(); err != nil {
				t.Fatal(err)
			}
			waitForKept(t, in, testID)
			if _, published := in.file("a"); published {
				t.Error("the file was published without its terminating chunk")
			}
		}
	})
}
