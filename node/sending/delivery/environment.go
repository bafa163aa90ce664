package delivery

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// environment is what all queues and requests of one uploader share. Each field is constant or safe for
// concurrent use, so no caller needs Uploader.mu.
type environment struct {
	cfg     Config
	outbox  *outbox.Outbox
	reader  *reader
	patcher *patcher
	events  *recorder
	uploads uploads

	ctx       context.Context // canceled by Close
	wg        sync.WaitGroup
	closing   atomic.Bool                // no new work starts
	requests  atomic.Int64               // in flight
	followers atomic.Int64               // open values of type Follower
	period    atomic.Pointer[sendPeriod] // the state of the send window; never nil
}

// spawn runs f in a goroutine for which Close waits.
func (e *environment) spawn(f func()) { e.wg.Go(f) }

// acceptsWork reports whether Close has not been called.
func (e *environment) acceptsWork() bool { return e.ctx.Err() == nil && !e.closing.Load() }

// stopped reports whether err only means that the uploader has stopped.
func (e *environment) stopped(err error) bool {
	return e.ctx.Err() != nil && (errors.Is(err, context.Canceled) || errors.Is(err, spool.ErrClosed))
}

// nodeName returns the name of a node of the table, or "".
func (e *environment) nodeName(node string) string {
	if e.cfg.NodeName != nil && node != "" {
		return e.cfg.NodeName(node)
	}
	return ""
}

// unusedID returns an id of the outbox that no file has.
func (e *environment) unusedID() spool.ID {
	return spool.ID{Spool: e.outbox.SpoolID(), Epoch: 1, Seq: 1}
}
