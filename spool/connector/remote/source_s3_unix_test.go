//go:build unix

package remote_test

import (
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"hash"
	"hash/crc32"
	"hash/crc64"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
)

// store returns a partner with a fake store. See remotetest.FakeS3With.
func store(t *testing.T, intercept func(http.ResponseWriter, *http.Request) bool) *partner {
	return newPartner(t, remotetest.FakeS3With(t, t.TempDir(), intercept))
}

// responding returns a partner whose store responds to everything with the status 200 and a text.
func responding(t *testing.T, text string) *partner {
	return store(t, func(w http.ResponseWriter, _ *http.Request) bool {
		_, _ = io.WriteString(w, text)
		return true
	})
}

func listPage(truncated bool, keys ...string) string {
	text := fmt.Sprintf("<ListBucketResult><IsTruncated>%t</IsTruncated><NextContinuationToken>1</NextContinuationToken>", truncated)
	for _, key := range keys {
		text += "<Contents><Key>" + key + "</Key><Size>0</Size></Contents>"
	}
	return text + "</ListBucketResult>"
}

func TestS3SourceTrustsOnlyAValidListing(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"":                                    "not an S3 store",
		"<!DOCTYPE html><html>Console</html>": "a web page",
		"<ListAllMyBucketsResult/>":           "not an S3 store",
		"<ListBucketResult/>":                 "not an S3 store",
		listPage(false, "in/a")[:100]:         "not an S3 store",
		listPage(false, "another prefix/a"):   "not an S3 store",
		listPage(true, "in/a"):                "cannot continue a listing",
	} {
		_, err := responding(t, text).list(nil)
		wantFailure(t, err, remote.Unsupported, allFiles, want)
	}
}

func TestS3SourceTakesNoWebPageForAnObject(t *testing.T) {
	t.Parallel()
	p, v := responding(t, "<html></html>"), remote.Version{Name: "a", Size: 13}
	_, err := p.read(v, "")
	for _, err := range []error{err, p.source.Remove(t.Context(), v), p.source.Move(t.Context(), v, "done")} {
		wantFailure(t, err, remote.Unsupported, allFiles, "--endpoint")
	}
}

func TestS3SourceSkipsFoldersAndReportsOtherPaths(t *testing.T) {
	t.Parallel()
	p := responding(t, listPage(false, "in/", "in/../a", "in//b", "in/c+%41", "in/sub/", "in/sub/./d"))
	p.wantListed(everywhere, "../a", "/b", "c+%41", "sub/./d") // this store ignores encoding-type
	for name, e := range p.mustList(everywhere) {
		if (e.Kind == remote.Regular) != (name == "c+%41") {
			t.Errorf("%s has the kind %d", name, e.Kind)
		}
	}
}

func TestS3SourceNeedsOnlyOneGETForAListingOrAFile(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	p := store(t, func(_ http.ResponseWriter, r *http.Request) bool {
		if r.Header.Get("User-Agent") == "bucket-relay" && (requests.Add(1) > 2 || r.Method != http.MethodGet) {
			t.Errorf("unexpected request %s %s", r.Method, r.URL)
		}
		return false
	})
	p.wantContent(p.put("sub/a", "x"), "", "x")
}

func TestS3SourceVerifiesChecksums(t *testing.T) {
	t.Parallel()
	const content = "0123456789"
	b64 := base64.StdEncoding.EncodeToString
	md5Of := func(s string) []byte { return new(md5.Sum([]byte(s)))[:] }
	sha256Of := func(s string) []byte { return new(sha256.Sum256([]byte(s)))[:] }
	crc := func(h hash.Hash) string {
		_, _ = io.WriteString(h, content)
		return b64(h.Sum(nil))
	}
	composed := func(sum func(string) []byte, sizes ...int) []byte {
		sums, rest := "", content
		for _, size := range sizes {
			sums, rest = sums+string(sum(rest[:size])), rest[size:]
		}
		return sum(sums)
	}
	opaque := strings.Repeat("0", 32)
	for name, c := range map[string]struct {
		etag, header          string
		parts                 []int
		ignoreETag, unchecked bool
	}{
		"MD5":            {etag: fmt.Sprintf("%x", md5Of(content)), header: "Server-Side-Encryption=AES256"},
		"SHA-256":        {etag: opaque, header: "Checksum-Sha256=" + b64(sha256Of(content))},
		"SHA-1":          {etag: opaque, header: "Checksum-Sha1=" + crc(sha1.New())},
		"CRC32":          {etag: opaque, header: "Checksum-Crc32=" + crc(crc32.NewIEEE())},
		"CRC32C":         {etag: opaque + "-3", header: "Checksum-Type=FULL_OBJECT Checksum-Crc32c=" + crc(crc32.New(crc32.MakeTable(crc32.Castagnoli)))},
		"CRC64":          {etag: opaque + "-3", header: "Checksum-Crc64nvme=" + crc(crc64.New(crc64.MakeTable(0x9a6c9329ac4bc9b5)))},
		"parts":          {etag: fmt.Sprintf("%x-3", composed(md5Of, 4, 4, 2)), parts: []int{4, 4, 2}},
		"SHA-256 parts":  {etag: opaque + "-2", header: "Checksum-Sha256=" + b64(composed(sha256Of, 5, 5)) + "-2", parts: []int{5, 5}},
		"uneven parts":   {etag: fmt.Sprintf("%x-3", composed(md5Of, 4, 5, 1)), parts: []int{4, 5, 1}, unchecked: true},
		"unknown parts":  {etag: opaque + "-3", unchecked: true},
		"KMS key":        {etag: opaque, header: "Server-Side-Encryption=aws:kms", unchecked: true},
		"customer's key": {etag: opaque, header: "Server-Side-Encryption-Customer-Algorithm=AES256", unchecked: true},
		"other ETag":     {etag: "0x8D", unchecked: true},
		"ignored ETag":   {etag: opaque, ignoreETag: true, unchecked: true},
	} {
		t.Run(name, func(t *testing.T) {
			var sent atomic.Value
			s := remotetest.FakeS3With(t, t.TempDir(), func(w http.ResponseWriter, r *http.Request) bool {
				w.Header().Set("ETag", `"`+c.etag+`"`)
				for pair := range strings.FieldsSeq(c.header) {
					name, value, _ := strings.Cut(pair, "=")
					if !strings.HasPrefix(name, "Checksum") || r.Header.Get("X-Amz-Checksum-Mode") == "ENABLED" && r.Header.Get("Range") == "" {
						w.Header().Set("X-Amz-"+name, value)
					}
				}
				if n, _ := strconv.Atoi(r.FormValue("partNumber")); n > 0 && c.parts != nil {
					w.Header().Set("X-Amz-Mp-Parts-Count", fmt.Sprint(len(c.parts)))
					w.Header().Set("Content-Length", fmt.Sprint(c.parts[n-1]))
					return true
				}
				http.ServeContent(w, r, "", time.Now(), strings.NewReader(sent.Load().(string)))
				return true
			})
			s.S3.IgnoreETag = c.ignoreETag
			p, v := newPartner(t, s), remote.Version{Name: "a", Size: 10, ETag: c.etag}
			sent.Store(content)
			for _, offset := range []int{0, 6, 10} {
				p.wantContent(v, content[:offset], content)
			}
			if !c.unchecked {
				_, err := p.read(v, "x")
				wantFailure(t, err, remote.Damaged, oneFile, "does not match")
				sent.Store("012345678x")
				_, err = p.read(v, "")
				wantFailure(t, err, remote.Damaged, oneFile, "does not match")
			}
		})
	}
}

func TestS3SourceWithStoredChecksums(t *testing.T) {
	runAll(t, map[string]startFunc{"versitygw": remotetest.Versity}, map[string]func(*testing.T, *partner){"notices damage": func(t *testing.T, p *partner) {
		content := noise(5<<20 + 1)
		p.Put(t, "whole", content)
		p.PutParts(t, "parts", content[:5<<20], content[5<<20:])
		for name, e := range p.mustList(nil) {
			p.wantContent(e.Version, content[:100], content)
			must(t, os.WriteFile(filepath.Join(p.Dir, name), []byte("x"+content[1:]), 0o644))
			_, err := p.read(e.Version, "")
			wantFailure(t, err, remote.Damaged, oneFile, "does not match")
		}
	}})
}

func TestS3SourceWorksWithoutOptionalHeaders(t *testing.T) {
	t.Parallel()
	p := store(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.Header.Get("X-Amz-Checksum-Mode")+r.Header.Get("If-None-Match") != "" || r.Method == http.MethodDelete && r.Header.Get("If-Match") != "" {
			remotetest.S3Error(w, http.StatusNotImplemented, "NotImplemented")
			return true
		}
		r.Header.Del("If-Match")
		r.Header.Del("Range")
		return false
	})
	old, v := p.put("a", "older"), p.put("a", "newer")
	_, err := p.read(old, "")
	wantIs(t, err, remote.ErrChanged)
	p.wantContent(v, "ne", "newer")
	must(t, p.source.Move(t.Context(), v, "done"))
	p.wantFiles(map[string]string{"done/a": "newer"})
}

func TestS3SourceKeepsAnObjectThatArrivesDuringARequest(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		method, arrives string
		err             error
		files           map[string]string
	}{
		{http.MethodDelete, "a", remote.ErrChanged, map[string]string{"a": "other", "done/a": "x"}},
		{http.MethodPut, "a", remote.ErrChanged, map[string]string{"a": "other"}},
		{http.MethodPut, "done/a", nil, map[string]string{"done/a": "other", "done/a~2": "x"}},
	} {
		var path atomic.Pointer[string]
		p := store(t, func(_ http.ResponseWriter, r *http.Request) bool {
			if r.Method == c.method && path.Load() != nil {
				wantIs(t, os.WriteFile(*path.Swap(nil), []byte("other"), 0o644), nil)
			}
			return false
		})
		v := p.put("a", "x")
		must(t, os.Mkdir(filepath.Join(p.Dir, "done"), 0o755))
		path.Store(new(filepath.Join(p.Dir, c.arrives)))
		wantIs(t, p.source.Move(t.Context(), v, "done"), c.err)
		p.wantFiles(c.files)
	}
}

func TestS3SourceLeavesTheContentEncodingAlone(t *testing.T) {
	t.Parallel()
	withoutGzip := func(r *http.Request) bool { return r.Header.Get("Accept-Encoding") != "gzip" }
	weak := fmt.Sprintf(`W/"%x"`, md5.Sum([]byte("stored")))
	for name, c := range map[string]struct {
		decompresses func(*http.Request) bool
		etag         string // of a decompressed response
	}{
		"verbatim":   {},
		"weak ETag":  {withoutGzip, weak},
		"no ETag":    {withoutGzip, ""},
		"every HEAD": {func(r *http.Request) bool { return withoutGzip(r) || r.Method == http.MethodHead }, weak},
	} {
		t.Run(name, func(t *testing.T) {
			p := store(t, func(w http.ResponseWriter, r *http.Request) bool {
				if r.URL.Path != "/orders/in/a" || r.Method != http.MethodGet && r.Method != http.MethodHead {
					return false
				}
				if c.decompresses == nil || !c.decompresses(r) {
					w.Header().Set("Content-Encoding", "gzip")
					w.Header().Set("Content-Length", "6")
					return false
				}
				if w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat)); c.etag != "" {
					w.Header().Set("ETag", c.etag)
				}
				w.(http.Flusher).Flush() // omits Content-Length
				_, _ = io.WriteString(w, "the decompressed text")
				return true
			})
			v := p.put("a", "stored")
			p.wantContent(v, "", "stored")
			longer := v
			longer.Size++
			wantIs(t, p.source.Remove(t.Context(), longer), remote.ErrChanged)
			must(t, p.source.Remove(t.Context(), v))
			must(t, p.source.Move(t.Context(), p.put("a", "stored"), "done"))
			p.wantFiles(map[string]string{"done/a": "stored"})
		})
	}
}

// The store decompresses the copy, so its headers lack the size.
func TestS3SourceCopiesAGzipObjectOnceInARepeatedMove(t *testing.T) {
	t.Parallel()
	var fingerprint atomic.Pointer[string]
	var mayDelete atomic.Bool
	p := store(t, func(w http.ResponseWriter, r *http.Request) bool {
		const header = "X-Amz-Meta-Relay-Fingerprint"
		switch isCopy := r.URL.Path == "/orders/in/done/a"; {
		case isCopy && r.Method == http.MethodPut:
			fingerprint.Store(new(r.Header.Get(header)))
		case isCopy && fingerprint.Load() != nil:
			w.Header().Set(header, *fingerprint.Load())
			w.(http.Flusher).Flush() // omits Content-Length
			return true
		case r.Method == http.MethodDelete && !mayDelete.Load():
			remotetest.S3Error(w, http.StatusForbidden, "AccessDenied")
			return true
		}
		return false
	})
	v := p.put("a", "stored")
	wantFailure(t, p.source.Move(t.Context(), v, "done"), remote.Denied, oneFile, "")
	mayDelete.Store(true)
	must(t, p.source.Move(t.Context(), v, "done"))
	p.wantFiles(map[string]string{"done/a": "stored"})
}

func TestS3SourceKeepsARepeatedUpload(t *testing.T) {
	runAll(t, map[string]startFunc{"FakeS3": remotetest.FakeS3, "versitygw": remotetest.Versity},
		map[string]func(*testing.T, *partner){"with the same content": func(t *testing.T, p *partner) {
			p.Put(t, "a", "x")
			must(t, os.Chtimes(filepath.Join(p.Dir, "a"), time.Time{}, time.Unix(1e9, 0)))
			first, second := p.mustList(nil)["a"].Version, p.put("a", "x")
			if first.Same(second) || !first.SameContent(second) {
				t.Fatalf("the uploads are listed as %v and %v", first, second)
			}
			wantIs(t, p.source.Remove(t.Context(), first), remote.ErrChanged)
			wantIs(t, p.source.Move(t.Context(), first, "done"), remote.ErrChanged)
			p.wantFiles(map[string]string{"a": "x"})
			must(t, p.source.Remove(t.Context(), second))
		}})
}

func TestS3SourceRemovesAnObjectWhoseHeadersHaveAnotherTime(t *testing.T) {
	t.Parallel()
	p := store(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodHead {
			w.Header().Set("ETag", fmt.Sprintf(`"%x"`, md5.Sum([]byte("x"))))
			http.ServeContent(w, r, "", time.Unix(1e9, 0), strings.NewReader("x"))
		}
		return r.Method == http.MethodHead
	})
	must(t, p.source.Remove(t.Context(), p.put("a", "x")))
	p.wantFiles(nil)
}

func TestS3SourceExplainsErrors(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		request string // the start of the method and the path
		status  int
		code    string
		cause   remote.Cause
		scope   bool
		text    string
	}{
		{"GET /orders?", 403, "AccessDenied", remote.Denied, allFiles, "s3:ListBucket"},
		{"GET /orders?", 400, "InvalidArgument", remote.Unsupported, allFiles, "--endpoint"},
		{"GET /orders?", 404, "NoSuchKey", remote.Unsupported, allFiles, "--endpoint"},
		{"GET /orders?", 403, "ExpiredToken", remote.Credentials, allFiles, "ExpiredToken"},
		{"GET /orders/in/a", 403, "AccessDenied", remote.Denied, oneFile, "s3:GetObject"},
		{"GET /orders/in/a", 403, "InvalidObjectState", remote.Rejected, oneFile, "archived"},
		{"GET /orders/in/a", 400, "KMS.DisabledException", remote.Denied, oneFile, "KMS key"},
		{"GET /orders/in/a", 503, "SlowDown", remote.ServerError, allFiles, "SlowDown"},
		{"HEAD /orders/in/a", 403, "", remote.Denied, oneFile, "s3:GetObject"},
		{"HEAD /orders/in/done/a", 403, "", remote.Denied, oneFile, "s3:ListBucket"},
		{"PUT /orders/in/done/a", 403, "AccessDenied", remote.Denied, oneFile, "s3:PutObject"},
		{"PUT /orders/in/done/a", 200, "InternalError", remote.ServerError, oneFile, "InternalError"},
		{"DELETE", 403, "AccessDenied", remote.Denied, oneFile, "s3:DeleteObject"},
	} {
		p := store(t, func(w http.ResponseWriter, r *http.Request) bool {
			matches := strings.HasPrefix(r.Method+" "+r.RequestURI, c.request)
			if matches {
				remotetest.S3Error(w, c.status, c.code)
			}
			return matches
		})
		p.Put(t, "a", "x")
		entries, err := p.list(nil)
		if err == nil {
			_, err = p.read(entries["a"].Version, "")
		}
		if err == nil {
			err = p.source.Move(t.Context(), entries["a"].Version, "done")
		}
		wantFailure(t, err, c.cause, c.scope, c.text)
		if p.Files(t)["a"] != "x" {
			t.Errorf("%s: the object is gone", c.request)
		}
	}
	err := responding(t, "").source.Move(t.Context(), remote.Version{Name: "a", Size: 5<<30 + 1}, "done")
	wantFailure(t, err, remote.Rejected, oneFile, "5 GiB")
}
