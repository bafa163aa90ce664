//go:build unix

package each_test

// These tests imitate the policies, the failures and the dialects of S3 stores.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// s3Step names the step of an upload that a request is.
func s3Step(r *http.Request) string {
	switch q := r.URL.Query(); {
	case strings.Contains(r.URL.Path, "bucket-relay-probe"):
		return "probe"
	case q.Has("partNumber"):
		return "part " + q.Get("partNumber")
	case r.Method == http.MethodPost && q.Has("uploads"):
		return "create"
	case r.Method == http.MethodPost:
		return "complete"
	case r.Method == http.MethodDelete:
		return "abort"
	}
	return r.Method
}

// s3Script is a delivery to a fake store that counts the requests for each step.
type s3Script struct {
	*delivery
	mu    sync.Mutex
	steps map[string]int
}

// newS3Script calls intercept with each request's step and its number, from 1. The file has one attempt.
func newS3Script(t *testing.T, intercept func(w http.ResponseWriter, r *http.Request, step string, n int) bool) *s3Script {
	s := &s3Script{steps: map[string]int{}}
	s.delivery = newDelivery(t, remotetest.FakeS3With(t, disktest.MemDir(t), func(w http.ResponseWriter, r *http.Request) bool {
		s.mu.Lock()
		s.steps[s3Step(r)]++
		n := s.steps[s3Step(r)]
		s.mu.Unlock()
		return intercept(w, r, s3Step(r), n)
	}))
	s.cfg.Tries = 1
	return s
}

// mustDeliver delivers files, which must arrive under their names without a failed attempt.
func (s *s3Script) mustDeliver(files map[string]string) {
	s.t.Helper()
	for name, content := range files {
		s.put(name, content)
	}
	stop := s.start()
	s.awaitDone(len(files))
	stop()
	s.wantOnServer(files)
}

func (s *s3Script) wantSteps(want map[string]int) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	for step, n := range want {
		if s.steps[step] != n {
			s.t.Errorf("got %v, want %v", s.steps, want)
			return
		}
	}
}

// firstFailure returns the first error of Deliver for a file.
func (d *delivery) firstFailure(content string) *remote.Failure {
	d.t.Helper()
	to := firstResult{d.target.Open(d.t), make(chan error, 1)}
	d.cfg.To = to
	d.put("a", content)
	stop := d.start()
	err := <-to.result
	stop()
	d.cfg.To = nil
	f, ok := errors.AsType[*remote.Failure](err)
	if !ok {
		d.t.Fatalf("got %v, want a failure", err)
	}
	return f
}

// firstResult passes its checks and delivers once. Later deliveries wait for the end of the runner.
type firstResult struct {
	remote.Destination
	result chan error
}

func (firstResult) Check(context.Context) error { return nil }

func (d firstResult) Deliver(ctx context.Context, f *remote.File) (string, error) {
	_, err := d.Destination.Deliver(ctx, f)
	d.result <- err
	<-ctx.Done()
	return "", ctx.Err()
}

// s3Fail reads the request and responds with an error.
func s3Fail(w http.ResponseWriter, r *http.Request, status int, code string) bool {
	_, _ = io.Copy(io.Discard, r.Body) // the client reports a broken connection
	remotetest.S3Error(w, status, code)
	return true
}

func TestS3NeedsEvidenceAtEveryStep(t *testing.T) {
	for _, c := range []struct{ from, content string }{{"PUT", "small"}, {"PUT", ""}, {"HEAD", large}, {"create", large}, {"part 2", large}, {"complete", large}} {
		t.Run(c.from, func(t *testing.T) {
			t.Parallel()
			var isConsole atomic.Bool
			s := newS3Script(t, func(w http.ResponseWriter, r *http.Request, step string, _ int) bool {
				if isConsole.CompareAndSwap(false, step == c.from); !isConsole.Load() {
					return false
				}
				_, _ = io.Copy(io.Discard, r.Body) // the client reports a broken connection
				w.Header().Set("ETag", `"5f3a-264"`)
				_, _ = io.WriteString(w, "<html><body>Sign in</body></html>")
				return true
			})
			if f := s.firstFailure(c.content); f.Cause != remote.Unsupported || f.MayConcernFile || !strings.Contains(f.Reason, "not an S3 store") {
				t.Errorf("got %+v", f)
			}
		})
	}
}

// changeResponses puts a proxy in front of the store.
func (d *delivery) changeResponses(change func(*http.Response) error) {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: d.server.Address})
	proxy.ModifyResponse, proxy.Transport = change, &http.Transport{DisableKeepAlives: true}
	front := httptest.NewServer(proxy)
	d.t.Cleanup(front.Close)
	d.target.S3.Endpoint = front.URL
}

// With a KMS key, the ETag is no MD5, and older stores return no checksum.
func TestS3AcceptsOtherEvidence(t *testing.T) {
	for _, c := range []struct{ isWriteOnly, hasRequestID, overwrite, works bool }{
		{overwrite: true, works: true},
		{isWriteOnly: true, works: true}, // the probe object was kept
		{isWriteOnly: true, hasRequestID: true, overwrite: true, works: true},
		{isWriteOnly: true, overwrite: true},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			t.Parallel()
			s := newS3Script(t, func(w http.ResponseWriter, r *http.Request, step string, _ int) bool {
				if step == "PUT" && r.Header.Get("Content-Md5") == "" {
					t.Error("the store ignores SHA-256 and gets no MD5")
				}
				return r.Method == http.MethodHead && c.isWriteOnly && s3Fail(w, r, http.StatusForbidden, "AccessDenied")
			})
			s.target.S3.Overwrite = c.overwrite
			s.changeResponses(func(r *http.Response) error {
				r.Header.Del("X-Amz-Checksum-Sha256")
				if r.Header.Set("ETag", `"opaque"`); c.hasRequestID {
					r.Header.Set("X-Amz-Request-Id", "1")
				}
				return nil
			})
			if c.works {
				s.mustDeliver(map[string]string{"a": "1"})
				return
			}
			s.start()
			s.awaitBlocker(remote.Unsupported, "s3:GetObject")
		})
	}
}

func TestS3DoesNotTakeADamagedObjectForTheFile(t *testing.T) {
	t.Parallel()
	d := newDelivery(t, remotetest.FakeS3(t, t.TempDir()))
	d.changeResponses(func(r *http.Response) error {
		if strings.HasSuffix(r.Request.URL.Path, "/a") {
			r.Header.Set("X-Amz-Checksum-Sha256", "other")
		}
		return nil
	})
	if f := d.firstFailure("1"); f.Cause != remote.Damaged {
		t.Errorf("got %+v", f)
	}
	d.finish()
	d.wantOnServer(map[string]string{"a": "1", "a~2": "1"})
}

func TestS3SendsTheHeadersThatAPolicyDemands(t *testing.T) {
	t.Parallel()
	const sse = "X-Amz-Server-Side-Encryption"
	always := map[string]string{"X-Amz-Expected-Bucket-Owner": "1", "X-Gateway-Key": "a, b"}
	forObjects := map[string]string{sse: "aws:kms", sse + "-Aws-Kms-Key-Id": "alias/k", "X-Amz-Storage-Class": "GLACIER_IR", "X-Amz-Acl": "private", "Cache-Control": "no-store"}
	all := maps.Clone(always)
	maps.Copy(all, forObjects)
	s := newS3Script(t, func(w http.ResponseWriter, r *http.Request, step string, _ int) bool {
		creates := step == "create" || r.Method == http.MethodPut && r.URL.RawQuery == ""
		for name, want := range all {
			if !creates && always[name] == "" {
				want = ""
			}
			isSigned := strings.Contains(r.Header.Get("Authorization"), strings.ToLower(name))
			if got := r.Header.Get(name); got != want || isSigned != (want != "") {
				t.Errorf("%s: %s is %q, signed: %v", step, name, got, isSigned)
			}
		}
		return false
	})
	s.target.S3.KMSKey, s.target.S3.StorageClass = "alias/k", "GLACIER_IR"
	s.target.S3.Headers = []string{"x-amz-acl: private", "cache-control:no-store", "x-amz-expected-bucket-owner: 1", "X-Gateway-Key: a, b"}
	s.mustDeliver(map[string]string{"a": "1", "large": large})
}

func TestS3ProbeNamePassesANameFilter(t *testing.T) {
	t.Parallel()
	s := newS3Script(t, func(w http.ResponseWriter, r *http.Request, _ string, _ int) bool {
		return !strings.HasSuffix(r.URL.Path, ".csv") && s3Fail(w, r, http.StatusForbidden, "AccessDenied")
	})
	stop := s.start()
	s.awaitBlocker(remote.Denied, "--probe-name")
	stop()
	s.target.S3.ProbeName = "bucket-relay-probe.csv"
	s.mustDeliver(map[string]string{"a.csv": "1"})
}

func TestS3RepeatsOnlyTheStepThatFailed(t *testing.T) {
	tier.Full(t)
	for name, c := range map[string]struct {
		step          string
		times, status int
		code          string
	}{
		"500":            {"complete", 1, http.StatusInternalServerError, "InternalError"},
		"error in a 200": {"complete", 1, http.StatusOK, "InternalError"},
		"expired token":  {"part 2", 1, http.StatusBadRequest, "ExpiredToken"},
		"long SlowDown":  {"part 2", 6, http.StatusServiceUnavailable, "SlowDown"}, // more than one delivery tries
	} {
		t.Run(name, func(t *testing.T) {
			if c.times > 1 { // waits for the pauses between the tries
				tier.NoRace(t)
			}
			t.Parallel()
			s := newS3Script(t, func(w http.ResponseWriter, r *http.Request, step string, n int) bool {
				return step == c.step && n <= c.times && s3Fail(w, r, c.status, c.code)
			})
			s.mustDeliver(map[string]string{"a": large})
			want := map[string]int{"create": 1, "part 1": 1, "part 2": 1, "complete": 1, "abort": 0}
			want[c.step] += c.times
			s.wantSteps(want)
		})
	}
}

func TestS3RecognizesAnUploadWhoseConfirmationWasLost(t *testing.T) {
	t.Parallel()
	s := newS3Script(t, func(http.ResponseWriter, *http.Request, string, int) bool { return false })
	s.target.S3.Overwrite = true
	var isLost atomic.Bool
	s.changeResponses(func(r *http.Response) error {
		if s3Step(r.Request) == "complete" && !isLost.Swap(true) {
			r.StatusCode = http.StatusBadGateway
		}
		return nil
	})
	s.mustDeliver(map[string]string{"a": large})
	s.wantSteps(map[string]int{"create": 1, "complete": 2})
}

func TestS3RepeatsAfterAConflictWithoutAnAttempt(t *testing.T) {
	tier.Full(t)
	for step, content := range map[string]string{"PUT": "small", "complete": large} {
		for _, overwrite := range []bool{false, true} {
			t.Run(fmt.Sprint(step, overwrite), func(t *testing.T) {
				t.Parallel()
				s := newS3Script(t, func(w http.ResponseWriter, r *http.Request, got string, n int) bool {
					return got == "HEAD" && s3Fail(w, r, http.StatusForbidden, "AccessDenied") || // without s3:ListBucket
						got == step && n <= 2 && s3Fail(w, r, http.StatusConflict, "ConditionalRequestConflict")
				})
				s.target.S3.Overwrite = overwrite
				s.mustDeliver(map[string]string{"a": content})
			})
		}
	}
}

func TestS3FallsBackToMD5(t *testing.T) {
	tier.Full(t)
	for name, c := range map[string]struct {
		status    int
		code      string
		onlyParts bool
	}{
		"invalid argument": {http.StatusBadRequest, "InvalidArgument", false},
		"signature":        {http.StatusForbidden, "SignatureDoesNotMatch", false},
		"only multipart":   {http.StatusNotImplemented, "NotImplemented", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// The fake store rejects a request without any checksum.
			s := newS3Script(t, func(w http.ResponseWriter, r *http.Request, _ string, _ int) bool {
				hasChecksum := r.Header.Get("X-Amz-Checksum-Sha256")+r.Header.Get("X-Amz-Checksum-Algorithm") != ""
				return hasChecksum && (!c.onlyParts || r.URL.RawQuery != "") && s3Fail(w, r, c.status, c.code)
			})
			s.mustDeliver(map[string]string{"a": "1", "large": large})
			s.wantSteps(map[string]int{"PUT": 1, "part 1": 1})
		})
	}
}

// This test is not parallel, because it changes the environment.
func TestS3WithMD5AndTheWrongRegion(t *testing.T) {
	for name, start := range s3Servers {
		t.Run(name, func(t *testing.T) {
			d := newDelivery(t, start(t, serverRoot(t)))
			t.Setenv("AWS_REQUEST_CHECKSUM_CALCULATION", "WHEN_REQUIRED")
			d.target.S3.Region, d.target.S3.Headers = "eu-west-1", []string{"x-amz-meta-partner: a  b"}
			want := map[string]string{"a": "1", "empty": "", "large": large}
			for name, content := range want {
				d.put(name, content)
			}
			d.finish()
			d.wantOnServer(want)
		})
	}
}

func TestS3MarksRejectionsThatMayConcernOneFile(t *testing.T) {
	for _, c := range []struct {
		step         string
		status       int
		code, remedy string
		cause        remote.Cause
		mayBeTheFile bool
	}{
		{"PUT", 403, "AccessDenied", "--sse", remote.Denied, true},
		{"PUT", 403, "", "firewall", remote.Denied, true},
		{"PUT", 413, "", "size limit", remote.Unsupported, true},
		{"PUT", 400, "InvalidArgument", "--header", remote.Unsupported, true},
		{"part 1", 403, "AccessDenied", "kms:Decrypt", remote.Denied, true},
		{"complete", 501, "NotImplemented", "--overwrite", remote.Unsupported, true},
		{"PUT", 403, "InvalidAccessKeyId", "AWS_ACCESS_KEY_ID", remote.Credentials, false},
		{"PUT", 503, "SlowDown", "persists", remote.ServerError, false},
		{"PUT", 409, "ObjectParentIsFile", "in the way", remote.Conflict, false},
	} {
		t.Run(fmt.Sprint(c.step, c.status, c.code), func(t *testing.T) {
			t.Parallel()
			s := newS3Script(t, func(w http.ResponseWriter, r *http.Request, step string, _ int) bool {
				return step == c.step && s3Fail(w, r, c.status, c.code)
			})
			f := s.firstFailure(map[string]string{"PUT": "small", "part 1": large, "complete": large}[c.step])
			if f.Cause != c.cause || f.MayConcernFile != c.mayBeTheFile || !strings.Contains(f.Remedy, c.remedy) {
				t.Errorf("got %+v", *f)
			}
			s.wantOnServer(nil)
		})
	}
}

func TestS3DeliversWithoutThePermissionToAbortAndWarnsOnce(t *testing.T) {
	tier.Full(t)
	for _, status := range []int{http.StatusForbidden, http.StatusMethodNotAllowed, http.StatusNotImplemented} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			t.Parallel()
			s := newS3Script(t, func(w http.ResponseWriter, r *http.Request, step string, n int) bool {
				return step == "abort" && s3Fail(w, r, status, "SomeCode") ||
					step == "complete" && n <= 2 && s3Fail(w, r, http.StatusConflict, "ConditionalRequestConflict")
			})
			var warnings atomic.Int32
			s.cfg.OnError = func(err error) {
				if strings.Contains(err.Error(), "s3:AbortMultipartUpload") {
					warnings.Add(1)
				}
			}
			s.put("a", large)
			s.put("b", "2")
			stop := s.start()
			s.awaitDone(2)
			if stop(); s.server.Files(t)["a"] != large || warnings.Load() != 1 {
				t.Errorf("the object has %d bytes, and there were %d warnings", len(s.server.Files(t)["a"]), warnings.Load())
			}
		})
	}
}

// Without kms:Decrypt, S3 accepts small objects and denies the parts of large ones.
func TestS3RejectsOnlyLargeFilesWithoutAKMSPermission(t *testing.T) {
	t.Parallel()
	s := newS3Script(t, func(w http.ResponseWriter, r *http.Request, step string, _ int) bool {
		return strings.HasPrefix(step, "part") && s3Fail(w, r, http.StatusForbidden, "AccessDenied")
	})
	s.put("large", large)
	stop := s.start()
	s.awaitDead(remote.Rejected) // only the probe can show that the store works
	s.put("small", "1")
	s.awaitDone(1)
	stop()
	s.wantOnServer(map[string]string{"small": "1"})
}
