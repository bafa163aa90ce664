package systemtest

import (
	"io"
	"net"
	"net/http"
	"strconv"
	"testing"
)

// The test covers the bugs of bucket-relay for Node.js that no other test covers.
func TestLegacyBugsAreAbsent(t *testing.T) {
	t.Parallel()
	t.Run("a reset after the request body stalls the queue", func(t *testing.T) {
		testKeptUntil(t, func(w http.ResponseWriter, r *http.Request) bool {
			_, _ = io.Copy(io.Discard, r.Body)
			conn := hijack(w)
			_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\nsucc")
			_ = conn.(*net.TCPConn).SetLinger(0)
			_ = conn.Close()
			return true
		})
	})
	t.Run("a short body becomes a file", testShortBodies)
	t.Run("GET changes state", func(t *testing.T) {
		w := newWorld(t)
		in := w.inbox("in", "c")
		n := w.node("down", in)
		n.startReady()
		_, before := httpGet(t.Context(), n.admin+"/v1/clusters")
		for _, path := range []string{"/register?cluster=c&address=127.0.0.1&port=1", "/remove?id=in", "/v1/leave", "/v1/leader/transfer"} {
			if status, body := httpGet(t.Context(), n.admin+path); status/100 == 2 {
				t.Errorf("GET %s: %d %s", path, status, body)
			}
		}
		for _, path := range []string{"/x", "/register?cluster=c", "/"} {
			if status, body := httpGet(t.Context(), "http://127.0.0.1:"+strconv.Itoa(in.port)+path); status >= 500 {
				t.Errorf("GET %s of a collector: %d %s", path, status, body)
			}
		}
		if _, after := httpGet(t.Context(), n.admin+"/v1/clusters"); before != after {
			t.Errorf("the table was %s, is %s", before, after)
		}
		if names := inboxNames(t, in); len(names) > 0 {
			t.Errorf("GET published %q", names)
		}
	})
}

// startInbox runs a node that only receives.
func startInbox(t *testing.T) *inbox {
	t.Helper()
	w := newWorld(t)
	in := w.inbox("in", "c")
	w.node("down", in).startReady()
	return in
}

// testKeptUntil makes a Node.js collector fail in one way. The files must stay claimed until it
// works again, and then arrive.
func testKeptUntil(t *testing.T, broken func(w http.ResponseWriter, r *http.Request) bool) {
	w := newWorld(t)
	out := w.outbox("out", "c")
	o := newLegacyCollector(t)
	w.cluster("c").add("legacy", o.port)
	up := w.node("up", out)
	up.startReady()
	r := readInbox(t, o.dir, nil)
	s := newSamples(46)
	p := newProducer(t, out.dir, s)
	p.drop(5)
	r.await(waitLimit, s.made())
	o.setBroken(broken)
	p.drop(20)
	awaitReason(t, up, "legacy")
	out.awaitClaimed(20)
	o.setBroken(nil)
	out.awaitEmpty(waitLimit)
	r.await(waitLimit, s.made())
	r.check(s.made())
	o.check()
}

// testShortBodies sends truncated bodies in every framing, with and without an idempotency key, and
// a body with a wrong digest. Nothing may be published.
func testShortBodies(t *testing.T) {
	in := startInbox(t)
	const put = "PUT /short HTTP/1.1\r\nHost: localhost\r\n"
	bodies := []string{
		"Content-Length: 1000\r\n\r\nonly this", "Content-Length: 1000\r\n\r\n", "Transfer-Encoding: chunked\r\n\r\n9\r\nonly this\r\n",
		"Transfer-Encoding: chunked\r\n\r\n1000\r\nonly this", "Transfer-Encoding: chunked\r\n\r\n", "Transfer-Encoding: chunked\r\n\r\n0\r\n",
	}
	for _, headers := range []string{"", "Idempotency-Key: \"k\"\r\n", "Upload-Length: 1000\r\nIdempotency-Key: \"l\"\r\n"} {
		for _, body := range bodies {
			conn := dialPort(t, in.port)
			_, _ = io.WriteString(conn, put+headers+body)
			if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
				t.Error(err)
			}
			if a := readResponse(conn); a.status/100 == 2 {
				t.Errorf("%q got %d %s", headers+body, a.status, a.body)
			}
			_ = conn.Close()
		}
	}
	wrong := put + "Repr-Digest: sha-256=:LPJNul+wow4m6DsqxbninhsWHlwfp0JecwQzYpOLmCQ=:\r\nContent-Length: 5\r\n\r\nother"
	if a := rawRequest(t, in.port, wrong); a.status != http.StatusUnprocessableEntity || a.code != "digest-mismatch" {
		t.Errorf("a body with a wrong digest got %d %s", a.status, a.body)
	}
	in.checkStage()
	if names := inboxNames(t, in); len(names) > 0 {
		t.Errorf("short bodies became %q", names)
	}
}
