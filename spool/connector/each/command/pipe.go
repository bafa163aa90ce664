package command

import (
	"io"
	"os"
	"sync/atomic"
	"time"
)

// maxPipeBytes is more than a command can leave unread in a pipe when it exits. Linux limits a
// pipe to 1 MiB by default (pipe(7)).
const maxPipeBytes = 2 << 20

// pipe copies one output stream of a command. It replaces exec.Cmd.WaitDelay, which discards
// unread output when the destination is slow.
type pipe struct {
	r, w    *os.File
	to      io.Writer
	writing atomic.Bool
	bytes   atomic.Int64
	done    chan struct{} // closed when copying has ended
}

// openPipe starts copying from a new pipe to a writer. The caller must call finish. If the writer
// fails, the pipe is closed, and the command's next write fails.
func openPipe(to io.Writer) (*pipe, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	p := &pipe{r: r, w: w, to: to, done: make(chan struct{})}
	go func() { // finish waits for it
		defer close(p.done)
		_, _ = io.Copy(p, r) // the writer records its own error
		_ = r.Close()
	}()
	return p, nil
}

// Write implements io.Writer.
func (p *pipe) Write(b []byte) (int, error) {
	p.writing.Store(true)
	defer p.writing.Store(false)
	p.bytes.Add(int64(len(b)))
	return p.to.Write(b)
}

// finish waits for the end of the stream after the command has exited. It returns false if another
// process keeps the pipe open for longer than timeout. Time spent in a write to a slow destination
// does not count toward the timeout, so that none of the command's output is lost. That exception
// ends after maxPipeBytes, because any further data must come from another process.
func (p *pipe) finish(timeout time.Duration) bool {
	const samples = 50
	_ = p.w.Close() // nothing was written through this descriptor
	limit := p.bytes.Load() + maxPipeBytes
	tick := time.NewTicker(timeout / samples)
	defer tick.Stop()
	for waited := 0; waited < samples; {
		select {
		case <-p.done:
			return true
		case <-tick.C:
			if !p.writing.Load() || p.bytes.Load() > limit {
				waited++
			}
		}
	}
	_ = p.r.Close() // interrupts the read
	<-p.done
	return false
}
