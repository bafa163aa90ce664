package network

import (
	"context"
	"fmt"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// registration controls the loop of a registrar. It is guarded by Network.mu.
type registration struct {
	end  context.CancelFunc // nil until the loop starts
	done chan struct{}
}

// beginLocked starts a registrar's loop, which runs until ctx ends or DropCollector stops it.
func (n *Network) beginLocked(ctx context.Context, r *registrar) {
	ctx, end := context.WithCancel(ctx)
	done := make(chan struct{})
	r.registration = registration{end, done}
	n.registrations.Go(func() {
		defer close(done)
		r.loop(ctx)
	})
}

// AddLater is like AddCollector for a running node. It starts to register the collector
// immediately.
func (n *Network) AddLater(ctx context.Context, c config.Collector) error {
	if err := n.AddCollector(ctx, c); err != nil || n.isStatic() {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.phase != registering {
		return nil // StartRegistering starts the loop unless the node leaves or stops
	}
	life, end := context.WithCancel(n.lifetime)
	stop := n.stop
	n.stop = func() { end(); stop() }
	n.beginLocked(life, n.registrars[len(n.registrars)-1])
	return nil
}

// DropCollector stops registering the collector of an inbox. Call it before closing the collector.
// The collector stays in the table, because other nodes may still have files queued for it.
// DropCollector does nothing for an unknown inbox.
func (n *Network) DropCollector(ctx context.Context, inbox string) error {
	n.mu.Lock()
	i := slices.IndexFunc(n.registrars, func(r *registrar) bool { return r.cfg.Spool == inbox })
	if i < 0 {
		n.mu.Unlock()
		return nil
	}
	r := n.registrars[i]
	if r.end == nil {
		n.mu.Unlock()
		return fmt.Errorf("%w: collector %s has not started to register yet", httpapi.ErrUnavailable, r.effective.ID)
	}
	r.end()
	n.mu.Unlock()
	select {
	case <-r.done:
	case <-ctx.Done():
		return ctx.Err() // a later call completes the removal
	}
	n.change(func() {
		n.registrars = slices.DeleteFunc(slices.Clone(n.registrars), func(one *registrar) bool { return one == r })
	})
	return nil
}
