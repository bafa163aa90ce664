package node

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// localClient returns a client for the admin API of a pool's node.
func (r *resident) localClient() *httpapi.Client {
	c, err := httpapi.NewClientWith(httpapi.Access{From: r.world.Host(r.name).Machine()}, r.Addr())
	r.world.must(err)
	r.world.t.Cleanup(c.Close)
	return c
}

// failed lists the files of a sender that have failed at their consumers.
func (r *resident) failed(f httpapi.DeadFilter) []httpapi.DeadFile {
	r.world.t.Helper()
	list, err := r.localClient().ListFailed(r.world.t.Context(), f, "", httpapi.MaxDeadPage)
	r.world.must(err)
	return list.Dead
}

// failJobs submits jobs that fail at every worker, and then repairs the workers.
func (p *pool) failJobs(jobs int) {
	p.t.Helper()
	for _, w := range p.workers {
		w.setJobTime(-1)
	}
	p.submit(jobs)
	nodetest.Within(p.t, time.Hour, "the failures", func() (bool, string) {
		time.Sleep(time.Second)
		failed := 0
		for _, s := range p.senders {
			failed += s.outboxes.CountFailed()
		}
		return failed == jobs, fmt.Sprint(failed)
	})
	time.Sleep(time.Second)
	for _, w := range p.workers {
		w.setJobTime(time.Second)
	}
}

// setOption replaces the option worker of every inbox.
func (p *pool) setOption(option string) {
	for _, w := range p.workers {
		w.stop()
		w.editSettings("worker: true", option)
		w.start()
	}
}

func (w *poolWorker) setSendsErrors(is bool) {
	w.stopEach()
	w.sendsErrors = is
	w.startEach()
	time.Sleep(time.Second)
}

func (p *pool) wantChanged(done httpapi.DeadChanged, err error, files, notes int) {
	p.t.Helper()
	if err != nil || done.Files != files || done.Failed > 0 || len(done.Notes) != notes {
		p.t.Fatalf("got %+v, %v; want %d files and %d notes", done, err, files, notes)
	}
}

func TestSenderListsRetriesAndRemovesItsFailedJobs(t *testing.T) {
	t.Parallel()
	for _, option := range []string{"worker: true", "acknowledge: processed, worker: false"} {
		t.Run(option, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				p := newPool(t, 2, 0, 0)
				p.setOption(option)
				p.failJobs(4)
				s, c := p.senders[0], p.senders[0].localClient()
				files := s.failed(httpapi.DeadFilter{})
				if len(files) != 2 || files[0].Name != jobName(0) || files[0].Code != "conflict" || files[0].Attempts != 5 {
					t.Fatalf("the sender lists %+v", files)
				}
				if own, err := c.Dead(t.Context()); err != nil || len(own.Dead) > 0 || own.AtWorkers != 2 {
					t.Errorf("its own dead letters are %+v, %v", own, err)
				}
				if other := s.failed(httpapi.DeadFilter{Code: "timeout"}); len(other) > 0 {
					t.Errorf("another code selects %+v", other)
				}

				done, err := c.RemoveFailed(t.Context(), httpapi.DeadFilter{Name: jobName(0), Collector: files[0].Collector})
				p.wantChanged(done, err, 1, 0)
				done, err = c.RetryFailed(t.Context(), httpapi.DeadFilter{})
				p.wantChanged(done, err, 1, 0)
				p.awaitFinished(1, time.Minute)
				s.awaitOutbox("no retained files", func(s httpapi.Spool) bool { return s.Retained.Files == 0 })
				if others := p.senders[1].failed(httpapi.DeadFilter{}); len(others) != 2 || p.deadLetters() != 2 || p.finished() != 1 {
					t.Errorf("%d dead letters and %d results; the other sender has %+v", p.deadLetters(), p.finished(), others)
				}
			})
		})
	}
}

func TestFailedJobOutlivesItsWorker(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, 0, 0)
		for _, w := range p.workers {
			w.setSendsErrors(true)
		}
		p.failJobs(1)
		s, gone := p.senders[0], p.workers[0]
		if len(gone.files("in/.relay/each/dead/*")) == 0 {
			gone = p.workers[1]
		}
		fileID := spool.FileIDOf(tagOf(t, gone.files("in/.relay/each/dead/*[0-9a-f].job-*")[0]))
		gone.stop()
		if files := s.failed(httpapi.DeadFilter{}); len(files) != 1 || !strings.Contains(files[0].Reason, "the job has failed") {
			t.Fatalf("the sender lists %+v", files)
		}
		done, err := s.localClient().RetryFailed(t.Context(), httpapi.DeadFilter{})
		p.wantChanged(done, err, 1, 1)
		p.awaitFinished(1, time.Minute)
		if p.countRuns(func(r jobRun) bool { return spool.FileIDOf(r.tag) == fileID }) != 1 {
			t.Errorf("the retry has another file id than %s", fileID)
		}

		gone.start()
		nodetest.Within(t, 2*time.Second, "the old dead letter goes", func() (bool, string) { return p.deadLetters() == 0, "" })
		p.awaitEmpty(time.Minute)
		p.wantRepeats(0)
	})
}

func TestErrorTextNeedsConsentOfWorkerThatIsNoMember(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, 0)
		p.failJobs(1)
		for _, consents := range []bool{false, true, false} {
			p.workers[0].setSendsErrors(consents)
			file := p.senders[0].failed(httpapi.DeadFilter{})[0]
			if strings.Contains(file.Reason, "the job has failed") != consents || strings.Contains(file.Note, "--send-errors") == consents {
				t.Errorf("with consent %t: %+v", consents, file)
			}
		}
	})
}

func TestRetryKeepsDeadLetterIfTheSendersCopyIsDamaged(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, 0)
		p.failJobs(1)
		s := p.senders[0]
		p.must(os.WriteFile(s.files("out/.relay/queues/*/*")[0], []byte("damaged"), 0o600))
		done, err := s.localClient().RetryFailed(t.Context(), httpapi.DeadFilter{})
		if err != nil || done.Failed != 1 || p.deadLetters() != 1 || !strings.Contains(fmt.Sprint(done.Errors), "copy is missing or has changed") {
			t.Errorf("got %+v, %v, with %d dead letters", done, err, p.deadLetters())
		}
	})
}

// An ordered queue retains the processed files behind a failed one.
func TestFailedJobOfOrderedOutboxReleasesTheFilesBehindIt(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, 0)
		p.setOption("acknowledge: processed, worker: false")
		s := p.senders[0]
		s.stop()
		s.editSettings("spool: out,", "spool: out, ordered: true,")
		s.start()
		p.failJobs(2)
		p.submit(1)
		p.awaitFinished(1, time.Minute)
		if got := s.awaitProcessed(nil); got.Outcome != httpapi.WaitFailed {
			t.Errorf("the wait has ended with %+v", got)
		}
		done, err := s.localClient().RetryFailed(t.Context(), httpapi.DeadFilter{Name: jobName(1)})
		p.wantChanged(done, err, 1, 0)
		time.Sleep(time.Minute)
		done, err = s.localClient().RemoveFailed(t.Context(), httpapi.DeadFilter{})
		p.wantChanged(done, err, 1, 0)
		if left := s.files("out/.relay/queues/*/*"); len(left) > 0 || p.finished() != 2 {
			t.Errorf("after %d results, the outbox has %q", p.finished(), left)
		}
	})
}

func TestFailedJobOfCopiedDirectoryIsRetriedOrLeftOut(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newCopyingPool(t, 0)
		p.failJobs(2)
		s := p.senders[0]
		done, err := s.localClient().RemoveFailed(t.Context(), httpapi.DeadFilter{Name: jobName(0)})
		p.wantChanged(done, err, 1, 0)
		done, err = s.localClient().RetryFailed(t.Context(), httpapi.DeadFilter{})
		p.wantChanged(done, err, 1, 0)
		p.awaitFinished(1, time.Minute)
		s.awaitOutbox("the account", func(s httpapi.Spool) bool {
			return s.Account.Delivered == 1 && s.Account.LeftOut == 1 && s.Retained.Files == 0
		})
	})
}

func tagOf(t *testing.T, path string) string {
	t.Helper()
	tag := make([]byte, 2048)
	n, err := unix.Getxattr(path, "user.bucket-relay.hops", tag)
	if err != nil {
		t.Fatal(err)
	}
	return string(tag[:n])
}
