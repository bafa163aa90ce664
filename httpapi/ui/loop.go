package ui

import (
	"context"
	"encoding/json"
	"reflect"
	"sync"
	"time"
)

// watchLoop asks every node and shows what comes of it, until ctx ends. It owns
// the board meanwhile, and waits for the goroutines it started.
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

// run is the time from the first viewer to the last.
type run struct {
	w        *Watcher
	ctx      context.Context // of this run
	results  chan pollResult // from every pollLoop
	polls    sync.WaitGroup
	last     Picture // as it was shown last, without the files of each flow
	complete bool    // every node was asked once, which takes answerTime at most
}

// poll starts to ask a node.
func (run *run) poll(r *record) {
	ctx, cancel := context.WithCancel(run.ctx)
	r.stop = cancel
	run.polls.Go(func() { run.w.pollLoop(ctx, r.node, run.results) })
}

// take files one answer. That a node came or went is shown at once, numbers with
// the next turn.
func (run *run) apply(a pollResult) {
	m := run.w.model
	r := m.recordFor(a.from)
	if r == nil {
		return // not drawn any more
	}
	before := r.state
	r.apply(a, m.flows)
	if r.state != before {
		run.w.log.Info("node of the picture changed", "node", r.displayName(), "state", r.state, "reason", r.reason)
	}
	for _, r := range m.discover() {
		run.poll(r)
	}
	run.complete = run.complete || m.allPolled()
	if r.state != before {
		run.publishIfChanged()
	}
}

// draw shows the board, if it looks different from what was shown.
func (run *run) publishIfChanged() {
	if !run.complete {
		return // nodes that were not asked yet would flash by in grey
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
		run.w.log.Error("picture could not be encoded", "err", err)
		return
	}
	run.w.broadcast(run.ctx, raw)
}
