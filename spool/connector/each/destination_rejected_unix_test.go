//go:build unix

package each_test

// This file is the part of the conformance suite in which a server rejects, takes or forgets files.

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
)

// rejectingServers reject every name that contains ".exe".
var rejectingServers = map[string]startServer{
	"fake S3 with 403": rejectingS3(http.StatusForbidden), "fake S3 with 413": rejectingS3(http.StatusRequestEntityTooLarge),
	"fake SFTP": remotetest.RejectingSFTP, "ProFTPD": remotetest.RejectingProFTPD,
}

func rejectingS3(status int) startServer {
	return func(t testing.TB, root string) *remotetest.Server {
		return remotetest.FakeS3With(t, root, func(w http.ResponseWriter, r *http.Request) bool {
			rejects := strings.Contains(r.URL.Path, ".exe")
			if rejects {
				remotetest.S3Error(w, status, "SomeCode")
			}
			return rejects
		})
	}
}

func TestDestinationRejectsOneFile(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		for _, others := range []map[string]string{{}, {"b": "2", "c": "3"}} {
			d := newDelivery(t, s)
			d.put("a.exe", "1")
			for name, content := range others {
				d.put(name, content)
			}
			stop := d.start()
			d.awaitDead(remote.Rejected)
			d.awaitDone(len(others))
			if stop(); d.log.Has("all files wait") {
				t.Error("all files were paused")
			}
			d.wantOnServer(others)
		}
	}, rejectingServers)
}

func TestUndecidedRejectionIsMarkedWhenItRepeats(t *testing.T) {
	t.Parallel()
	d := newDelivery(t, fakeSFTPFailing(remotetest.SFTPDenied, "Put")(t, t.TempDir()))
	var results, news atomic.Int32
	d.cfg.Report = func(r each.Result) {
		if r.Outcome == each.Retry && !r.IsRepeat {
			news.Add(1)
		}
		results.Add(1)
	}
	d.put("a", "1")
	d.start()
	if d.await("three rejections", func(each.Counts) bool { return results.Load() >= 3 }); news.Load() != 1 {
		t.Errorf("%d rejections are not marked as repeats, want 1", news.Load())
	}
}

// takingS3 moves each complete object to the directory Dir + ".taken" before the client gets the response.
func takingS3(t testing.TB, root string) *remotetest.Server {
	s := remotetest.FakeS3(t, root)
	must(t, os.MkdirAll(s.Dir+".taken", 0o755))
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.Address})
	proxy.ModifyResponse = func(*http.Response) error {
		_ = os.Rename(filepath.Join(s.Dir, "a"), filepath.Join(s.Dir+".taken", rand.Text())) // most requests store nothing
		return nil
	}
	front := httptest.NewServer(proxy)
	t.Cleanup(front.Close)
	s.S3.Endpoint = front.URL
	return s
}

func TestDestinationSendsOneCopyToAServerThatTakesFilesAtClose(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		wantTaken := func(want ...string) {
			t.Helper()
			got := slices.Sorted(maps.Values((&remotetest.Server{Dir: s.Dir + ".taken"}).Files(t)))
			if !slices.Equal(got, want) {
				t.Errorf("the partner has %.20q, want %.20q", got, want)
			}
		}
		d := newDelivery(t, s)
		d.put("a", "1")
		if s.S3.URL != "" { // the response proves that the store had the object
			d.finish()
			d.put("a", large)
			d.finish()
			wantTaken(large, "1")
			return
		}
		stop := d.start()
		d.awaitDead(remote.InDoubt)
		stop()
		must(t, each.DeadLetters{Inbox: d.cfg.Inbox}.Remove(t.Context(), func(dead each.Dead) bool {
			if !strings.Contains(dead.Reason, "--in-place") {
				t.Errorf("the reason is %q", dead.Reason)
			}
			return true
		}))
		wantTaken("1")
		d.target.SFTP.InPlace = true
		d.put("a", "2")
		d.finish()
		wantTaken("1", "2")
	}, map[string]startServer{"fake S3": takingS3, "fake SFTP": remotetest.TakingSFTP})
}

// webConsole responds with a web page to every request, or to every request that is not about the probe.
func webConsole(passesProbe bool) startServer {
	return func(t testing.TB, root string) *remotetest.Server {
		return remotetest.FakeS3With(t, root, func(w http.ResponseWriter, r *http.Request) bool {
			if passesProbe && strings.Contains(r.URL.Path, "probe") {
				return false
			}
			w.Header().Set("ETag", `"5f3c9a1d-264"`)
			_, _ = fmt.Fprint(w, "<!doctype html><title>Console</title>")
			return true
		})
	}
}

func TestDestinationKeepsAFileIfTheResponseProvesNothing(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		for _, relaxed := range []bool{false, true} {
			d := newDelivery(t, s)
			d.target.S3.Overwrite, d.target.SFTP.Overwrite = relaxed, relaxed
			var done atomic.Bool
			d.cfg.Report = func(r each.Result) { done.CompareAndSwap(false, r.Outcome == each.Done) }
			d.put("a", "1")
			stop := d.start()
			d.await("an alarm", func(c each.Counts) bool {
				return done.Load() || c.Dead == 1 || c.Blocker.Reason != "" && !c.Blocker.Cause.IsTransient()
			})
			if stop(); done.Load() || len(d.left()) == 0 || d.log.Has("--overwrite") {
				t.Errorf("with overwrite %t: done is %t, and the inbox has %v", relaxed, done.Load(), d.left())
			}
		}
	}, map[string]startServer{"fake console": webConsole(false), "fake console after the probe": webConsole(true), "fake SFTP": remotetest.ForgetfulSFTP})
}

// BenchmarkRejectedFiles compares the time for 480 good files with and without 20 rejected ones among
// them. It uses the real backoffs and pauses:
//
//	go test -run '^$' -bench RejectedFiles -benchtime 10x ./spool/connector/each
func BenchmarkRejectedFiles(b *testing.B) {
	for _, name := range []string{"fake S3 with 403", "fake SFTP", "ProFTPD"} {
		for _, parallel := range []int{1, 8} {
			b.Run(fmt.Sprintf("%s/parallel %d", name, parallel), func(b *testing.B) {
				s := rejectingServers[name](b, b.TempDir())
				var alone, mixed time.Duration
				for b.Loop() {
					alone += timeGoodFiles(b, s, parallel, false)
					mixed += timeGoodFiles(b, s, parallel, true)
				}
				b.ReportMetric(alone.Seconds()/float64(b.N), "s/alone")
				b.ReportMetric(mixed.Seconds()/float64(b.N), "s/mixed")
				b.ReportMetric(float64(mixed)/float64(alone), "ratio")
			})
		}
	}
}

// timeGoodFiles returns the time until the last good file has arrived.
func timeGoodFiles(b *testing.B, s *remotetest.Server, parallel int, withRejected bool) (took time.Duration) {
	inbox, prefix, left := b.TempDir(), rand.Text(), 0
	for i := range 500 {
		name := fmt.Sprint(prefix, i, ".exe")
		if i%25 != 0 {
			name, left = fmt.Sprint(prefix, i, ".csv"), left+1
		} else if !withRejected {
			continue
		}
		must(b, os.WriteFile(filepath.Join(inbox, name), make([]byte, 1024), 0o644))
	}
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	cfg, began := each.Config{Inbox: inbox, To: s.Open(b), Parallel: parallel, Tries: each.DefaultTries}, time.Now()
	cfg.Report = func(r each.Result) {
		if r.Outcome != each.Done {
			return
		}
		if left--; left == 0 {
			took = time.Since(began)
			stop()
		}
	}
	must(b, each.Run(ctx, b.Context(), cfg))
	return took
}
