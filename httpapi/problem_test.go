package httpapi

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/bucket-relay/bucket-relay/spool"
)

func TestProblemDocument(t *testing.T) {
	t.Parallel()
	w := httptest.NewRecorder()
	p := WriteProblem(w, httptest.NewRequest("PUT", "/", nil), fmt.Errorf("publish: %w", spool.ErrFull))
	want := `{"type":"urn:bucket-relay:problem:full","title":"No space left","status":507,"code":"full","request_id":"` +
		p.RequestID + `","retry_after_s":2}` + "\n"
	if diff := cmp.Diff(want, w.Body.String()); diff != "" {
		t.Error(diff)
	}
	if w.Code != 507 || w.Header().Get("Retry-After") != "2" || w.Header().Get("Content-Type") != ProblemContentType {
		t.Errorf("%d %v", w.Code, w.Header())
	}
	got := ReadProblem(w.Code, w.Header(), w.Body.Bytes())
	if diff := cmp.Diff(&p, got); diff != "" {
		t.Error(diff)
	}
	if !errors.Is(got, spool.ErrFull) || errors.Is(got, ErrBusy) || !strings.Contains(got.Error(), "507 full") {
		t.Errorf("%v", got)
	}
	w = httptest.NewRecorder()
	WriteProblem(w, httptest.NewRequest("HEAD", "/", nil), spool.ErrFull)
	if w.Body.Len() > 0 {
		t.Errorf("HEAD has a body: %s", w.Body)
	}
}

// Each sentinel maps to its code, and each code maps back to a sentinel with the same code.
func TestProblemKinds(t *testing.T) {
	t.Parallel()
	for _, k := range problemKinds {
		p := problemOf(fmt.Errorf("here: %w", k.err))
		if p.Status != k.status || p.Code != k.code || p.Title == "" || p.RetryAfter != k.retry {
			t.Errorf("%v: %+v", k.err, p)
		}
		if k.status < 400 || k.status > 599 || strings.ToLower(k.code) != k.code {
			t.Errorf("%v: %d %s", k.err, k.status, k.code)
		}
		if back := p.Unwrap(); back == nil || problemOf(back).Code != k.code {
			t.Errorf("code %s unwraps to %v", k.code, back)
		}
	}
	// A specific sentinel takes precedence over the io.ErrUnexpectedEOF that caused it.
	if p := problemOf(fmt.Errorf("%w: %w", ErrBadSnapshot, io.ErrUnexpectedEOF)); p.Code != "bad-snapshot" {
		t.Errorf("truncated snapshot: got code %s", p.Code)
	}
	if p := (&Problem{Code: "newer"}); p.Unwrap() != nil {
		t.Errorf("%v", p.Unwrap())
	}
	if p := problemOf(fmt.Errorf("x: %w", &spool.OffsetError{Have: 7})); p.Code != "offset-mismatch" || p.Status != 409 || !strings.Contains(p.Detail, "7") {
		t.Errorf("%+v", p)
	}
	own := &Problem{Status: 418, Code: "teapot"}
	if p := problemOf(fmt.Errorf("x: %w", own)); p == own || p.Code != "teapot" {
		t.Errorf("%+v", p)
	}
}

func TestReadProblemAcceptsAnyBody(t *testing.T) {
	t.Parallel()
	for name, body := range map[string]string{"empty": "", "page": "<html>", "json": `{"error":"x"}`, "array": "[]", "null": "null"} {
		p := ReadProblem(502, http.Header{"Retry-After": {"7"}}, []byte(body))
		if p.Status != 502 || p.Code != CodeNoProblem || p.RetryAfter != 7*time.Second {
			t.Errorf("%s: %+v", name, p)
		}
	}
	p := ReadProblem(503, http.Header{"Retry-After": {"99999999999"}}, []byte(`{"code":"full","status":200,"detail":"`+strings.Repeat("x", 9999)+`"}`))
	if p.Status != 503 || p.RetryAfter != maxRetryAfter || len(p.Detail) > maxDetailBytes+8 {
		t.Errorf("%d %v, %d bytes", p.Status, p.RetryAfter, len(p.Detail))
	}
	if p := ReadProblem(503, http.Header{"Retry-After": {"-5"}}, nil); p.RetryAfter != 0 {
		t.Errorf("%v", p.RetryAfter)
	}
}

func TestObstacleReachesTheSenderWithoutThePathOfTheInbox(t *testing.T) {
	err := errors.Join(&spool.UnwritableError{Obstacle: "a/b", Detail: "cannot write to a/b"}, errors.New("remove /srv/secret"))
	body, _ := ProblemOf(err).MarshalJSON()
	p := ReadProblem(http.StatusUnprocessableEntity, nil, body)
	if !errors.Is(p, ErrUnwritable) || p.Obstacle != "a/b" || p.Detail != "cannot write to a/b" || strings.Contains(string(body), "secret") {
		t.Errorf("got %+v from %s", p, body)
	}
}

func TestStorageProblemNamesItsCause(t *testing.T) {
	for errno, want := range map[syscall.Errno]string{
		syscall.EACCES: "may not write", syscall.EROFS: "may not write", syscall.EMFILE: "cannot store", syscall.EIO: "cannot store",
	} {
		p := ProblemOf(fmt.Errorf("%w: %w", spool.ErrIO, &fs.PathError{Op: "rename", Path: "/srv/secret", Err: errno}))
		text := p.Error()
		if p.Code != "io" || !strings.Contains(text, want) || !strings.Contains(text, errno.Error()) || strings.Contains(text, "secret") {
			t.Errorf("%v: %s", errno, text)
		}
	}
}

// The admin API and the collectors both reject a request with WriteProblem.
func TestAnotherHostIsNeverChallengedInPlaintext(t *testing.T) {
	t.Parallel()
	for _, proto := range []string{"", "https"} {
		r, w := httptest.NewRequest(http.MethodGet, "/", nil), httptest.NewRecorder() // not from loopback
		r.Header.Set("X-Forwarded-Proto", proto)
		if WriteProblem(w, r, ErrNoToken); w.Code != http.StatusUnauthorized || w.Header().Get("WWW-Authenticate") != "" {
			t.Errorf("X-Forwarded-Proto %q: %d %v", proto, w.Code, w.Header())
		}
	}
}
