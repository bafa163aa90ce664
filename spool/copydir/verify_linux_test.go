package copydir

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/bucket-relay/bucket-relay/spool"
)

// inboxesWith responds for inboxes that replace files. It takes their files as NAME=CONTENT.
func inboxesWith(files ...string) AskFunc {
	digests := map[string]spool.Digest{}
	for _, file := range files {
		name, content, _ := strings.Cut(file, "=")
		digests[name] = sha256.Sum256([]byte(content))
	}
	return func(_ context.Context, _ string, q spool.Takeover) (spool.Matches, error) {
		m := spool.Matches{Replaces: true}
		for _, f := range q.Files {
			match := spool.MatchDiffers
			switch digest, isThere := digests[f.Name]; {
			case !isThere:
				match = spool.MatchNone
			case f.SHA256 == spool.Digest{}:
				match = spool.MatchSize
			case f.SHA256 == digest:
				match = spool.MatchSame
			}
			m.Files = append(m.Files, match)
		}
		return m, nil
	}
}

func (r *rig) mustCompare(v *Verification, wantPostponed bool) {
	r.t.Helper()
	if hasPostponed, err := v.Compare(r.t.Context()); err != nil || hasPostponed != wantPostponed {
		r.t.Fatalf("got %t, %v, with %+v", hasPostponed, err, v.Results())
	}
}

// wantVerified takes the first target's result, such as "1/2 [{a none}]".
func (r *rig) wantVerified(v *Verification, want string) {
	r.t.Helper()
	result := v.Results()[0]
	if got := fmt.Sprintf("%d/%d %v", result.Identical, result.Files, result.Differences); got != want {
		r.t.Errorf("got %s, want %s", got, want)
	}
}

func TestVerificationReadsEachFileOnceWhileTheInboxesHash(t *testing.T) {
	run(t, func(r *rig) {
		files := []string{"small=1", "large=" + strings.Repeat("x", groupBytes)}
		r.targets = []string{first, second}
		r.write(files...)
		r.start()
		r.want(first, files...)
		r.want(second, files...)

		// Neither end can finish the large file unless the other has begun.
		isReading, isAsked := make(chan struct{}), make(chan struct{})
		beginReading, beginAsking := sync.OnceFunc(func() { close(isReading) }), sync.OnceFunc(func() { close(isAsked) })
		var reads atomic.Int64
		r.onRead.Store(new(func(name string) error {
			reads.Add(1)
			if name == "large" {
				beginReading()
				<-isAsked
			}
			return nil
		}))
		inboxes := inboxesWith(files...)
		v := r.NewVerification(func(ctx context.Context, target string, q spool.Takeover) (spool.Matches, error) {
			if q.HashesAhead {
				beginAsking()
				<-isReading
			}
			return inboxes(ctx, target, q)
		}, false)
		r.mustCompare(v, false)
		r.wantVerified(v, "2/2 []")
		if got := v.Progress(); reads.Load() != 1+groupBytes/bufferSize || got != (Amount{2, 1 + groupBytes}) {
			r.t.Errorf("%d reads, and the progress %v", reads.Load(), got)
		}
	})
}

func TestFileThatChangesDuringAVerificationIsNotIdentical(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1")
		r.start()
		r.want(first, "a=1")
		content := "1"
		v := r.NewVerification(func(ctx context.Context, target string, q spool.Takeover) (spool.Matches, error) {
			inboxes := inboxesWith("a=" + content)
			content += "1"
			r.write("a=" + content)
			return inboxes(ctx, target, q)
		}, false)
		r.mustCompare(v, true)
		r.must(v.Finish(r.t.Context()))
		r.wantVerified(v, "0/1 [{a changing}]")
	})
}

func TestDeliveriesContinueDuringAVerification(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1")
		r.start()
		r.want(first, "a=1")
		ctx, cancel := context.WithCancel(r.t.Context())
		v := r.NewVerification(func(ctx context.Context, _ string, _ spool.Takeover) (spool.Matches, error) {
			<-ctx.Done()
			return spool.Matches{}, ctx.Err()
		}, false)
		result := make(chan error)
		go func() {
			_, err := v.Compare(ctx)
			result <- err
		}()
		synctest.Wait()
		r.write("b=2")
		r.scan()
		r.want(first, "b=2")
		cancel()
		if err := <-result; !errors.Is(err, context.Canceled) {
			r.t.Errorf("got %v", err)
		}
	})
}

func TestRepairSendsNeitherSkippedNorQueuedFiles(t *testing.T) {
	run(t, func(r *rig) {
		r.write("skipped=1")
		r.skip(Existing{Dir: r.src})
		r.write("lost=2")
		r.start()
		r.want(first, "lost=2")
		r.write("queued=3")
		r.scan()
		inboxes := inboxesWith()
		v := r.NewVerification(func(ctx context.Context, target string, q spool.Takeover) (spool.Matches, error) {
			return inboxes(ctx, target, q)
		}, true)
		r.mustCompare(v, true)
		r.must(v.Repair(r.t.Context()))
		r.settle()
		r.want(first, "lost=2", "queued=3")
		inboxes = inboxesWith("queued=3") // a consumer has taken the other file
		r.must(v.Finish(r.t.Context()))
		r.wantVerified(v, "1/2 [{lost none}]")
	})
}

func TestVerificationCountsAllDifferencesAndListsTheFirst(t *testing.T) {
	run(t, func(r *rig) {
		files := append(numbered(2*MaxDifferences), "bad=1")
		r.write(files...)
		r.start()
		r.want(first, files...)
		r.onRead.Store(new(func(string) error { return syscall.EIO }))
		v := r.NewVerification(inboxesWith("bad=1"), false)
		r.mustCompare(v, false)
		got := v.Results()[0]
		isCounted := got.Different[spool.MatchNone] == 2*MaxDifferences && got.Different[MatchUnreadable] == 1
		if !isCounted || len(got.Differences) != MaxDifferences || got.Differences[MaxDifferences-1].Name != "d/18" {
			r.t.Errorf("got %+v", got)
		}
	})
}

func TestVerificationFailsWithoutAnInboxOrADirectory(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1")
		r.start()
		r.want(first, "a=1")
		r.setTargets()
		if _, err := r.NewVerification(inboxesWith(), false).Compare(r.t.Context()); err == nil {
			r.t.Error("a file without an inbox was accepted")
		}
		r.must(os.RemoveAll(r.src))
		if _, err := r.NewVerification(inboxesWith(), false).Compare(r.t.Context()); err == nil {
			r.t.Error("a missing directory was accepted")
		}
	})
}

func TestRepairEndsADiscardAtOneOfTwoInboxes(t *testing.T) {
	run(t, func(r *rig) {
		r.targets = []string{first, second}
		r.write("a=1")
		r.start()
		r.must(r.drop(first))
		r.want(second, "a=1")
		inboxes := map[string]AskFunc{first: inboxesWith(), second: inboxesWith("a=1")}
		v := r.NewVerification(func(ctx context.Context, target string, q spool.Takeover) (spool.Matches, error) {
			return inboxes[target](ctx, target, q)
		}, true)
		r.mustCompare(v, true)
		r.must(v.Repair(r.t.Context()))
		r.settle()
		r.want(first, "a=1")
		r.wantAccount(Account{Delivered: Amount{1, 1}})
	})
}

func TestIdenticalFileHasNoConflict(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1")
		r.start()
		r.arriveAtRival(first, "1")
		r.mustCompare(r.NewVerification(inboxesWith("a=2"), false), false)
		r.wantAccount(Account{Lost: Amount{1, 1}})
		r.mustCompare(r.NewVerification(inboxesWith("a=1"), false), false)
		r.wantAccount(Account{Delivered: Amount{1, 1}})
	})
}

func (r *rig) wantRepairing(v *Verification, hasFailures, want bool) {
	r.t.Helper()
	if got, err := v.IsRepairing(r.t.Context(), hasFailures); got != want || err != nil {
		r.t.Fatalf("repairing: got %t, %v", got, err)
	}
}

func TestRepairIsNotAwaitedBehindABufferOfDeadLetters(t *testing.T) {
	run(t, func(r *rig) {
		r.write("lost=1")
		r.startWithBuffer(1)
		r.want(first, "lost=1")
		r.write("rejected=1")
		r.scan()
		v := r.NewVerification(inboxesWith(), true)
		r.mustCompare(v, true)
		r.must(v.Repair(r.t.Context()))
		r.wantRepairing(v, true, true)
		r.reject(first)
		r.wantRepairing(v, true, false)
		r.must(v.Finish(r.t.Context()))
		r.wantVerified(v, "0/2 [{lost none} {rejected none}]")
	})
}

func TestOnlyANewVersionOnItsWayCountsAsChanging(t *testing.T) {
	run(t, func(r *rig) {
		all := []string{"resent=1", "queued=1", "touched=1", "unseen=1"}
		r.write(all...)
		r.start()
		r.want(first, all...)
		v := r.NewVerification(inboxesWith(), false)
		r.resendAll()
		r.write("queued=2")
		r.scan()
		r.write("touched=1", "unseen=2")
		r.mustCompare(v, true)
		r.must(v.Finish(r.t.Context()))
		r.wantVerified(v, "0/4 [{queued changing} {resent none} {touched none} {unseen changing}]")
	})
}
