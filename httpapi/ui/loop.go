package ui

import (
	"context"
	"encoding/json"
	"reflect"
	"sync"
	"time"
)

// watchLoop polls all nodes and publishes pictures until ctx is canceled. It owns the model while
// it runs, and waits for its goroutines before it returns.
func (w *Watcher) watchLoop(ctx context.Context) {
	run := &run{w: w, ctx: ctx, results: make(chan pollResult), last: Picture{Flows: flowList(w.model.flows)}}
	defer run.polls.Wait()
	w.model.begin(time.Now())
	for _, r := range w.model.records {
		run.poll(r)
	}
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			w.model.pause(time.Now())
			return
		case a := <-run.results:
			run.apply(a)
		case <-tick.C:
			run.publishIfChanged()
		}
	}
}

// run is the state of one watchLoop, which lasts from the first viewer until the last viewer
// leaves.
type run struct {
	w        *Watcher
	ctx      context.Context // of this run
	results  chan pollResult // from every pollLoop
	polls    sync.WaitGroup
	last     Picture // last published picture, without Flow.Files
	complete bool    // every node has been polled once, which takes at most pollTimeout
}

// poll starts polling a node.
func (run *run) poll(r *record) {
	ctx, cancel := context.WithCancel(run.ctx)
	r.stop = cancel
	run.polls.Go(func() { run.w.pollLoop(ctx, r.node, run.results) })
}

// apply records one poll result. A change of node state is published immediately, and counters
// with the next tick.
func (run *run) apply(a pollResult) {
	m := run.w.model
	r := m.recordFor(a.from)
	if r == nil {
		return // the node was removed
	}
	before := r.state
	r.apply(a, m.flows)
	if r.state != before {
		run.w.log.Info("node state changed in the diagram", "node", r.displayName(), "state", r.state, "reason", r.reason)
	}
	for _, r := range m.discover() {
		run.poll(r)
	}
	run.complete = run.complete || m.allPolled()
	if r.state != before {
		run.publishIfChanged()
	}
}

// publishIfChanged publishes the picture if it differs from the previous one.
func (run *run) publishIfChanged() {
	if !run.complete {
		return // unpolled nodes would briefly appear grey
	}
	p := run.w.model.picture()
	if reflect.DeepEqual(p, run.last) {
		return
	}
	shown := p
	shown.Flows = withFileDeltas(run.last.Flows, p.Flows)
	run.last = p
	raw, err := json.Marshal(shown)
	if err != nil {
		run.w.log.Error("cannot encode picture", "err", err)
		return
	}
	run.w.broadcast(run.ctx, raw)
}
