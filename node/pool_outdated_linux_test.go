package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// newImportingPool returns a copying pool whose workers fail a job after a minute if its content begins with "bad".
func newImportingPool(t *testing.T, workers int) *pool {
	p := newCopyingPool(t, make([]time.Duration, workers)...)
	for _, w := range p.workers {
		w.setJobTimes(func(job string) time.Duration {
			if strings.HasPrefix(job, "bad") {
				return -time.Minute
			}
			return time.Second
		})
	}
	return p
}

func (p *pool) awaitFailed(jobs int) {
	p.t.Helper()
	p.senders[0].awaitOutbox("the failed jobs", func(s httpapi.Spool) bool { return s.Retained.Failed == jobs })
}

// wantNoFailure checks that no node has a job or a dead letter, and that the history says why.
func (p *pool) wantNoFailure() {
	p.t.Helper()
	s := p.senders[0]
	nodetest.Within(p.t, time.Hour, "the end of the failure", func() (bool, string) {
		time.Sleep(time.Second)
		left := s.files("data/*/*/.relay/queues/*/*")
		return len(left)+p.deadLetters() == 0, strings.Join(left, " ")
	})
	if a := s.Spools().Spools[0].Account; a.Delivered != 1 || a.Failed+a.LeftOut+a.ToGo+a.Jobs.Failed > 0 {
		p.t.Errorf("the account is %+v", a)
	}
	var history []byte
	for _, segment := range s.files("data/history/*") {
		text, _ := os.ReadFile(segment)
		history = append(history, text...)
	}
	if !strings.Contains(string(history), "has ended its failure") {
		p.t.Errorf("the history is:\n%s", history)
	}
}

func TestNewVersionOrResendEndsAFailure(t *testing.T) {
	t.Parallel()
	for name, succeed := range map[string]func(*pool){
		"new version": func(p *pool) { mustDrop(p.t, p.senders[0].dir, "prices", "good") },
		"resend": func(p *pool) {
			p.workers[0].setJobTime(time.Second)
			_, err := p.senders[0].localClient().Resend(p.t.Context(), httpapi.Resend{Since: time.Unix(1, 0)}, nil)
			p.must(err)
		},
	} {
		for _, option := range []string{"worker: true", "acknowledge: processed, worker: false"} {
			t.Run(name+", "+option, func(t *testing.T) {
				t.Parallel()
				simnet.Test(t, func(t *testing.T) {
					p := newImportingPool(t, 1)
					p.setOption(option)
					mustDrop(t, p.senders[0].dir, "prices", "bad")
					time.Sleep(time.Hour)
					p.awaitFailed(1)
					succeed(p)
					p.awaitFinished(1, time.Hour)
					p.wantNoFailure()
				})
			})
		}
	}
}

func TestJobThatFailsAfterItsSuccessorHasLeftEnds(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newImportingPool(t, 2)
		s := p.senders[0]
		mustDrop(t, s.dir, "prices", "bad")
		time.Sleep(20 * time.Second)
		mustDrop(t, s.dir, "prices", "good")
		p.awaitFinished(1, time.Minute)
		time.Sleep(10 * time.Second)
		s.stop()
		s.start()
		time.Sleep(time.Hour)
		p.wantNoFailure()
	})
}

func TestRetryDoesNotImportAVersionThatWasJustCorrected(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newImportingPool(t, 1)
		s := p.senders[0]
		mustDrop(t, s.dir, "prices", "bad")
		time.Sleep(time.Hour)
		p.awaitFailed(1)
		p.workers[0].setJobTime(time.Second)
		mustDrop(t, s.dir, "prices", "good")
		done, err := s.localClient().RetryFailed(t.Context(), httpapi.DeadFilter{})
		p.wantChanged(done, err, 0, 0)
		p.wantNoFailure()
		if p.finished() != 1 {
			t.Errorf("the worker has imported %v", p.runs)
		}
	})
}

func TestWaitShowsNoFailureOfAVersionThatWasJustCorrected(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newImportingPool(t, 1)
		s := p.senders[0]
		mustDrop(t, s.dir, "prices", "bad")
		nodetest.Within(t, time.Hour, "the failure", func() (bool, string) {
			time.Sleep(time.Second)
			return s.Spools().Spools[0].Retained.Failed == 1, ""
		})
		p.workers[0].setJobTime(time.Minute)
		mustDrop(t, s.dir, "prices", "good")
		if first := s.awaitProcessed(nil).Processing.FirstFailure; first != nil {
			t.Errorf("the wait has shown %+v", first)
		}
	})
}

func TestFailedJobOfADeletedOriginalStaysAndCountsBesideTheOthers(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newImportingPool(t, 1)
		s := p.senders[0]
		mustDrop(t, s.dir, "prices", "bad")
		mustDrop(t, s.dir, "stock", "good")
		time.Sleep(time.Hour)
		p.awaitFailed(1)
		p.must(os.Remove(filepath.Join(s.dir, "out", "prices")))
		s.awaitOutbox("the deletion", func(s httpapi.Spool) bool { return s.Account.Delivered == 1 })
		if jobs := s.Spools().Spools[0].Account.Jobs; jobs != (httpapi.Jobs{Done: 1, Failed: 1}) {
			t.Errorf("the jobs are %+v", jobs)
		}
	})
}

func TestImporterGetsEveryVersionThatWaits(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newImportingPool(t, 1)
		s, w := p.senders[0], p.workers[0]
		w.stop()
		for _, version := range []string{"first", "second"} {
			mustDrop(t, s.dir, "prices", version)
			time.Sleep(time.Minute)
		}
		p.must(os.Remove(filepath.Join(s.dir, "out", "prices")))
		w.start()
		p.awaitFinished(2, time.Hour)
	})
}
