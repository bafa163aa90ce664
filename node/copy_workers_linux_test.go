package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// newCopyingPool is newPool with one sender, which copies its directory through a buffer of 1 MiB.
func newCopyingPool(t *testing.T, jobTimes ...time.Duration) *pool {
	p := newPool(t, 1, jobTimes...)
	s := p.senders[0]
	s.setSource(`spool: out, nexthop: '"work"'`, "copy: out, copy_buffer: 1MiB")
	return p
}

// submitFilm adds a job that exceeds the buffer.
func (p *pool) submitFilm(name string) {
	mustDrop(p.t, p.senders[0].dir, name, name+strings.Repeat(" ", 1<<20))
}

func TestCopiedFilesAboveTheBufferKeepAllWorkersBusy(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newCopyingPool(t, 2*time.Minute, 2*time.Minute)
		for i := range 6 {
			p.submitFilm(fmt.Sprint("job-", i))
		}
		p.awaitFinished(2, 4*time.Minute)
		time.Sleep(time.Minute)
		sender := p.senders[0]
		if staged := sender.files("data/*/*/.relay/queues/*/*"); len(staged) != 2 {
			t.Errorf("the staging area has %q, want a file for each slot", staged)
		}
		if s := sender.Spools().Spools[0]; !s.Copy.BufferFull || s.Code == spool.CodeCopy {
			t.Errorf("want a full buffer, which is no problem: %+v", s)
		}
		p.awaitFinished(6, nearIdeal(180))
		p.wantRepeats(0)
	})
}

// The only worker is busy with the second file, so only the buffer can admit the third.
func TestCopiedFileThatHasFailedDoesNotUseUpTheBuffer(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newCopyingPool(t, 0)
		p.workers[0].setJobTimes(func(job string) time.Duration {
			if strings.HasPrefix(job, "bad") {
				return -1
			}
			return time.Hour
		})
		sender := p.senders[0]
		p.submitFilm("bad")
		time.Sleep(10 * time.Minute)
		sender.awaitOutbox("the failure", func(s httpapi.Spool) bool { return s.Retained.Failed == 1 })
		p.submit(3)
		sender.awaitOutbox("the other files", func(s httpapi.Spool) bool { return s.Retained.Files == 4 })
	})
}
