package delivery

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

const (
	// reasonRunInbox is the reason of a move in the history.
	reasonRunInbox = "the results of its job go to that inbox"
	// lostInbox stands for an inbox that has some results of a run, and will not get the others.
	lostInbox = "lost"
)

// runRouter gives the results of a run to one inbox of a cluster in mode one. The claim does not read a file's tag, so a
// result is checked when it is about to be sent, and moves if it is in another queue. It is safe for concurrent use.
//
// A run prefers the inbox that its input selects, where it meets the earlier versions. It is pinned to an inbox before its
// first upload, and the pin is stored. The pin ends if the inbox has certainly received nothing, or has all results.
type runRouter struct {
	env      *environment
	uploader *Uploader

	mu   longlock.Mutex  // guards pins, and is held while a pin is read or stored
	pins map[string]*pin // by the run's id, which is random, and the cluster
}

// pin is the inbox of a run with several results.
type pin struct {
	key      string
	queue    string // of the inbox, or lostInbox
	uploads  int    // in flight
	hasBegun bool   // the inbox may have a result
	missing  int    // results without a receipt since the uploader was opened

	hasEnded atomic.Bool // the queues read it without runRouter.mu
}

// binds reports whether the results of a run must stay in the queue of its inbox. p may be nil.
func (p *pin) binds() bool { return p != nil && !p.hasEnded.Load() }

// misplacedError is the result of a file that another collector must get. That is no failure and no attempt.
type misplacedError struct{ to fsm.CollectorID }

func (e misplacedError) Error() string { return reasonRunInbox }

func wasMisplaced(err error) bool { return errors.As(err, new(misplacedError)) }

// errRunLost is the result of a file whose job must run again.
var errRunLost = errors.New("other results of its job went to an inbox that has left the table, or whose files an operator has moved; retry the job")

// route returns the run that a file of a request states, or why the request's collector must not get the file. The caller
// must pass the results of the request to settle.
func (rr *runRouter) route(r *request, f *file, o link.Offer) (*spool.Run, error) {
	if o.Run == nil || rr.env.cfg.IsCopied { // all versions of a file that is edited in place have the same tag
		return nil, nil
	}
	f.pin = nil
	routes := rr.uploader.routes()
	cl := routes.Table.Clusters[r.to.cluster]
	switch {
	case routes.MaySplit, cl.Mode == fsm.ModeKey: // no inbox may get all results of the run
		return new(o.Run.Alone(o.Name)), nil
	case f.item.Fixed, cl.Mode != fsm.ModeOne, rr.takesSingleFiles(cl.Name):
		return o.Run, nil
	case o.Run.Results == 1:
		return o.Run, misplacedUnless(r.to.id, rr.preferred(r, f, o.Run))
	}
	return rr.routePinned(r, f, o, cl)
}

// takesSingleFiles reports whether the inboxes of a cluster are known to acknowledge processed files. They gather no runs.
func (rr *runRouter) takesSingleFiles(cluster fsm.ClusterName) bool {
	view := rr.uploader.clusterView(cluster)
	hasPlainInbox := slices.ContainsFunc(view.listed, func(q *queue) bool { return q.receipts() == finalReceipt })
	return view.hasJobs() && !hasPlainInbox
}

// preferred returns the available collector that the input of a run selects. A file stays with the request's collector if
// that may have it, if another collector has refused it, or if an operator has moved it.
func (rr *runRouter) preferred(r *request, f *file, run *spool.Run) fsm.CollectorID {
	mayBeThere := f.inDoubt() || r.toStandIn || f.trial != nil
	if mayBeThere || len(f.tried) > 0 || f.isPlaced {
		return r.to.id
	}
	_, others := rr.uploader.alternativesTo(r.to, time.Now())
	return slices.MinFunc(append(others, r.to.id), routing.Prefer(string(run.Root)))
}

func (rr *runRouter) routePinned(r *request, f *file, o link.Offer, cl fsm.Cluster) (*spool.Run, error) {
	preferred := rr.preferred(r, f, o.Run)
	rr.mu.Lock()
	defer rr.mu.Unlock()
	p, err := rr.pinLocked(o.Run, cl.Name)
	if err != nil {
		return nil, err
	}
	if p == nil {
		if preferred != r.to.id {
			return nil, misplacedError{preferred}
		}
		if p, err = rr.addLocked(o.Run, r.to); err != nil {
			return nil, err
		}
	}
	_, id, _ := outbox.CutQueueName(p.queue)
	if _, isListed := cl.Collector(fsm.CollectorID(id)); !isListed {
		return rr.withoutInbox(o)
	}
	f.pin = p
	if p.queue != r.to.name {
		return nil, misplacedError{fsm.CollectorID(id)}
	}
	p.uploads++
	f.isPinned = true
	return o.Run, nil
}

// withoutInbox handles a result whose run cannot be completed. Its job fails at once if it can run again. Any other result
// may be the only copy.
func (rr *runRouter) withoutInbox(o link.Offer) (*spool.Run, error) {
	if o.Run.IsRetained {
		return nil, errRunLost
	}
	if o.Run.IsLast {
		rr.env.cfg.Logger.Warn("sending the remaining results of a job as single files, because the inbox of its other results is gone",
			"input", o.Run.JobPath(), "remedy", "send the input again to get all its results into one inbox")
	}
	return new(o.Run.Alone(o.Name)), nil
}

func pinKey(run *spool.Run, cluster fsm.ClusterName) string {
	return fmt.Sprintf("%s %s", run.ID, cluster)
}

// pinLocked returns the pin of a run in a cluster, or nil. A run that has lost its inbox in another cluster of the table
// counts as lost, because an operator may have moved its results from there.
func (rr *runRouter) pinLocked(run *spool.Run, cluster fsm.ClusterName) (*pin, error) {
	key := pinKey(run, cluster)
	if p := rr.pins[key]; p != nil {
		return p, nil
	}
	stored := rr.env.outbox.RunInboxes()
	queue, err := stored.Get(key)
	for _, other := range rr.uploader.routes().Table.Names() {
		if queue != "" || err != nil {
			break
		}
		if queue, err = stored.Get(pinKey(run, other)); queue != lostInbox {
			queue = ""
		}
	}
	if queue == "" || err != nil {
		return nil, err
	}
	rr.pins[key] = &pin{key: key, queue: queue, hasBegun: true, missing: run.Results}
	return rr.pins[key], nil
}

func (rr *runRouter) addLocked(run *spool.Run, to *queue) (*pin, error) {
	p := &pin{key: pinKey(run, to.cluster), queue: to.name, missing: run.Results}
	if err := rr.env.outbox.RunInboxes().Set(p.key, p.queue); err != nil {
		return nil, fmt.Errorf("record the inbox of its job: %w", err)
	}
	rr.pins[p.key] = p
	return p, nil
}

// settle applies the results of a request to the pins of its files.
func (rr *runRouter) settle(r *request) {
	if !slices.ContainsFunc(r.Files, func(f *file) bool { return f.isPinned }) {
		return
	}
	rr.mu.Lock()
	defer rr.mu.Unlock()
	for i, f := range r.Files {
		if !f.isPinned {
			continue
		}
		f.isPinned = false
		p := f.pin
		p.record(r.results[i])
		if p.isOver() {
			p.hasEnded.Store(true)
			delete(rr.pins, p.key)
			rr.env.outbox.RunInboxes().Remove(p.key)
		}
	}
}

func (p *pin) record(result spool.Result) {
	p.uploads--
	if result.Err == nil || link.ErrorOf(result.Err).Outcome != link.Refused {
		p.hasBegun = true
	}
	if result.Err == nil {
		p.missing--
	}
}

func (p *pin) isOver() bool { return p.uploads == 0 && (!p.hasBegun || p.missing <= 0) }

// abandon precedes an operator's move of a queue's files to the queue named to. The runs that the queue's inbox has begun are
// lost, unless their results can return to it.
func (rr *runRouter) abandon(from *queue, to string) error {
	cluster, _, _ := outbox.CutQueueName(to)
	staysInCluster := fsm.ClusterName(cmp.Or(cluster, string(from.cluster))) == from.cluster
	if staysInCluster && from.isResponding() {
		return nil
	}
	rr.mu.Lock()
	defer rr.mu.Unlock()
	for _, p := range rr.pins {
		if p.queue == from.name {
			p.queue = lostInbox
		}
	}
	return rr.env.outbox.RunInboxes().Replace(from.name, lostInbox)
}

func misplacedUnless(at, to fsm.CollectorID) error {
	if at == to {
		return nil
	}
	return misplacedError{to}
}

// sortMisplaced handles a file that another collector must get.
func (t *triage) sortMisplaced(f *file, err error) {
	misplaced, _ := errors.AsType[misplacedError](err)
	if t.misplaced == nil {
		t.misplaced = map[fsm.CollectorID][]*file{}
	}
	t.misplaced[misplaced.to] = append(t.misplaced[misplaced.to], f)
}

// moveMisplaced gives results to the queues of their runs' inboxes.
func (fo *failover) moveMisplaced(byCollector map[fsm.CollectorID][]*file) {
	q := fo.queue
	for id, files := range byCollector {
		if id == q.id { // a stand-in has declined them
			q.release(len(files), files)
			continue
		}
		items := itemsOf(files)
		for i, f := range files {
			next := f.forNextQueue()
			next.duplicate = f.duplicate // a pin precedes every upload, so this collector does not have the file
			next.pin = f.pin
			items[i].Note = next
		}
		fo.moveItems(items, id, reasonRunInbox)
	}
}

// unbindLocked lets the results of pinned runs leave a collector that has left the table.
func (fo *failover) unbindLocked() {
	if fo.collector.listed {
		return
	}
	for f := range fo.schedule.Waiting() {
		f.pin = nil
	}
}
