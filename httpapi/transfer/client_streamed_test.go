package transfer

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/apitest/wiretest"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// streamedOffer returns an offer without a digest, whose LateDigest returns err.
func streamedOffer(content []byte, err error) link.Offer {
	o := offerOf("big", content)
	sum := *o.Digest
	o.Digest, o.LateDigest = nil, func() (spool.Digest, error) { return sum, err }
	return o
}

func TestStreamedFileIsReadOnceAndItsDigestChecked(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		s := newTestClient(t)
		to := link.Endpoint{Address: serveCollector(t, in, nil).addr}
		content := bytesOf(5<<20 + 3)
		o := streamedOffer(content, nil)
		reads := &countingReader{r: bytes.NewReader(content)}
		o.Body = reads
		r, err := s.Put(t.Context(), to, o)
		if err != nil || r.Duplicate {
			t.Fatalf("%+v, %v", r, err)
		}
		if got, _ := in.file("big"); got != string(content) {
			t.Error("the file arrived with different content")
		}
		if n := reads.n.Load(); n != o.Size {
			t.Errorf("%d bytes were read of %d", n, o.Size)
		}
		a := in.arrivals[0]
		if a.Digest != nil || a.Size != o.Size {
			t.Errorf("announced as %+v, want the size before the body and the digest after it", a)
		}
		if want := *offerOf("", content).Digest; *in.stagings[0].a.Digest != want {
			t.Errorf("the inbox got the digest %x, want %x", *in.stagings[0].a.Digest, want)
		}
		// The body of a duplicate is not sent, but its receipt is still verified.
		if r, err := s.Put(t.Context(), to, o); err != nil || !r.Duplicate {
			t.Errorf("duplicate: %+v, %v", r, err)
		}
		o = streamedOffer(append([]byte("x"), content[1:]...), nil)
		_, err = s.Put(t.Context(), to, o)
		wantLinkError(t, err, link.Unknown, link.CodeBadReceipt)
	})
}

// If the file changed while it was read, the body gets no trailer and no terminating chunk, so no
// collector publishes it.
func TestStreamedFileThatChangedIsNotPublished(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		to := link.Endpoint{Address: serveCollector(t, in, nil).addr}
		changed := errors.New("changed")
		o := streamedOffer(bytesOf(1<<20), changed)
		_, err := newTestClient(t).Put(t.Context(), to, o)
		wantLinkError(t, err, link.Transient, link.CodeSource)
		if !errors.Is(err, changed) {
			t.Errorf("%v does not wrap the cause", err)
		}
		waitForKept(t, in, o.Key)
		if got, ok := in.file("big"); ok {
			t.Errorf("published, %d bytes", len(got))
		}
	})
}

// If the collector has closed an idle connection, the retry starts at the first byte with a new
// hash.
func TestStreamedFileOnADeadConnection(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		o := streamedOffer(bytesOf(1<<20), nil)
		var got spool.Digest
		w := newRawServer(t, func(c *rawConn) {
			if c.readWhole() == nil { // the first, small file
				small := offerOf("small", []byte("x"))
				c.respond(http.StatusCreated, mustJSON(t, receiptOf(small)))
				_, _ = c.readHead()
				c.reset()
			}
		}, func(c *rawConn) {
			r, err := c.readHead()
			if err != nil {
				return
			}
			_, _ = fmt.Fprint(c, "HTTP/1.1 100 Continue\r\n\r\n")
			content, _ := io.ReadAll(r.Body)
			whole := offerOf("big", content)
			d, err := parseDigest(r.Trailer.Get(headerDigest))
			if err == nil {
				got = *d
			}
			c.respond(http.StatusCreated, mustJSON(t, receiptOf(whole)))
		})
		s := newTestClient(t)
		if _, err := s.Put(t.Context(), w.endpoint(), offerOf("small", []byte("x"))); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Put(t.Context(), w.endpoint(), o); err != nil {
			t.Fatal(err)
		}
		if want := *offerOf("", bytesOf(1<<20)).Digest; got != want {
			t.Errorf("digest %x, want %x", got, want)
		}
	})
}

func TestTrailers(t *testing.T) {
	t.Parallel()
	content := string(bytesOf(1000))
	right := formatDigest(*offerOf("", []byte(content)).Digest)
	wrong := formatDigest(spool.Digest{1})
	for _, tc := range []struct {
		name, header, trailer string
		follows               string // the value of Relay-Digest-Follows, sent instead of the Trailer header; "" sends Trailer
		status                int
		code                  string
	}{
		{"right", "", headerDigest + ": " + right, "", 201, ""},
		{"wrong", "", headerDigest + ": " + wrong, "", 422, "digest-mismatch"},
		{"dropped in transit", "", "X: y", "", 400, "short-body"},
		{"unreadable", "", headerDigest + ": x", "", 400, "bad-header"},
		{"other algorithm", "", headerDigest + ": md5=:AAAAAAAAAAAAAAAAAAAAAA==:", "", 400, "short-body"},
		{"as in the header", headerDigest + ": " + right, headerDigest + ": " + right, "", 201, ""},
		{"not as in the header", headerDigest + ": " + right, headerDigest + ": " + wrong, "", 400, "short-body"},
		{"promised without a trailer", "", "X: y", "?1", 400, "short-body"},
		{"promised in a trailer that was not announced", "", headerDigest + ": " + right, "?1", 400, "short-body"},
		{"not promised", "", "X: y", "?0", 201, ""},
	} {
		simnet.Run(t, tc.name, func(t *testing.T) {
			in := newFakeInbox(t)
			c := wiretest.Dial(t, serveCollector(t, in, nil).addr)
			head := []string{"PUT /a HTTP/1.1", "Host: x", "Transfer-Encoding: chunked", headerKey + `: "k"`}
			if tc.follows == "" {
				head = append(head, "Trailer: "+headerDigest)
			} else {
				head = append(head, headerDigestFollows+": "+tc.follows)
			}
			if tc.header != "" {
				head = append(head, tc.header)
			}
			c.Send(fmt.Sprintf("%x\r\n%s\r\n0\r\n%s\r\n\r\n", len(content), content, tc.trailer), head...)
			resp, body := c.ReadResponse()
			if tc.code != "" {
				wantProblem(t, resp.StatusCode, body, tc.status, tc.code)
				if _, ok := in.file("a"); ok {
					t.Error("the file was published")
				}
				return
			}
			wantReceipt(t, resp.StatusCode, body, tc.status, "k", "a", content)
		})
	}
}

// A proxy that drops the trailer and the Trailer header must not disable the digest check. The next
// attempt has the digest in a header and does not resend the body.
func TestStreamedFileThroughAProxyWithoutTrailers(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		target, err := url.Parse(serveCollector(t, in, nil).url)
		if err != nil {
			t.Fatal(err)
		}
		proxy := &httputil.ReverseProxy{Transport: simnet.Client(t).Transport, Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(target)
			r.Out.Trailer = nil
		}}
		to := serveFunc(t, proxy.ServeHTTP)
		s := newTestClient(t)
		content := bytesOf(1 << 20)
		o := streamedOffer(content, nil)
		_, err = s.Put(t.Context(), to, o)
		wantLinkError(t, err, link.Transient, "short-body")
		if got, ok := in.file("big"); ok {
			t.Fatalf("published without its digest, %d bytes", len(got))
		}
		again := offerOf("big", content)
		reads := &countingReader{r: again.Body}
		again.Resume, again.Body = true, reads
		if r, err := s.Put(t.Context(), to, again); err != nil || r.Duplicate {
			t.Fatalf("again: %+v, %v", r, err)
		}
		if got, _ := in.file("big"); got != string(content) {
			t.Error("the file arrived with different content")
		}
		if n := reads.n.Load(); n != 0 {
			t.Errorf("%d bytes were sent twice", n)
		}
	})
}
