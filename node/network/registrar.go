package network

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/network/site"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	// reopenTime limits opening or closing the collector during a registration.
	reopenTime = 5 * time.Second
	// maxSkipped bounds the list of ports that the network is asked to skip. The oldest entries are
	// dropped, because those ports may be free again.
	maxSkipped = 200
)

// registry registers collectors and creates clusters. memberRegistry implements it for a member, and
// client for a client node.
type registry interface {
	PutCollector(ctx context.Context, cluster, id string, reg httpapi.Registration) (httpapi.Registered, error)
	PutCluster(ctx context.Context, name string, spec httpapi.ClusterSpec) error
	// clusterNow returns a cluster's settings, including every acknowledged change. It returns
	// ErrNotFound if the cluster does not exist.
	clusterNow(ctx context.Context, name fsm.ClusterName) (httpapi.ClusterSpec, error)
	// freeID removes a dead collector that holds this collector's id, if this node is responsible
	// for that. kept reports that the id permanently belongs to another node.
	freeID(ctx context.Context, current config.Collector) (kept bool, err error)
}

// registrar keeps one local collector registered under its configured or assigned id and port, and
// opens the collector as soon as both are known. Except for status, its methods are called only
// during setup and then by the goroutine that runs loop.
type registrar struct {
	cfg          config.Collector // as configured
	address      string           // the advertised address
	name         string           // the node's name; for a client node, also its address
	nodeID       string
	beats        *site.Heartbeats // nil on a member, which needs no heartbeat
	resumed      *broadcast
	network      registry
	tables       *tableStore
	assignments  *assignments
	onSuccession func() // see Collectors.OnSuccession; may be nil
	log          *slog.Logger
	inheritance  func(context.Context, fsm.ClusterName) (httpapi.Inheritance, error) // nil on a member
	// isListed is nil on a client node, and after checkDelisted has succeeded.
	isListed func(context.Context, fsm.CollectorID) (bool, error)
	open     func(ctx context.Context, c config.Collector, former fsm.CollectorID) (closeCollector func(context.Context) error, err error)

	effective      config.Collector            // with the effective id and port; port 0 until one is assigned
	skip           []int                       // ports that are in use on this machine
	closeCollector func(context.Context) error // nil while the collector is not open

	registration

	failure  lastFailure               // why the collector is not registered
	delisted atomic.Pointer[time.Time] // when checkDelisted has missed the collector in the table; nil otherwise
}

// stored returns the collector's stored assignment.
func (r *registrar) stored() assignment { return r.assignments.Get(r.cfg.Spool) }

func (r *registrar) store(a assignment) error { return r.assignments.set(r.cfg.Spool, a) }

// begin assigns the collector's id, and opens the collector if its port is configured or stored. A
// node can therefore receive files even if it starts while no other member is reachable.
func (r *registrar) begin(ctx context.Context) error {
	if stored := r.stored(); r.initialAssignment(stored) != stored {
		if err := r.assignments.assignIDs(r); err != nil {
			return fmt.Errorf("inbox %s: %w", r.initialAssignment(stored).ID, err)
		}
	}
	known := r.stored()
	r.effective = r.cfg
	r.effective.ID = known.ID
	r.effective.Port = cmp.Or(r.cfg.Port, known.Port)
	r.failure.set("not registered yet", nil)
	if r.effective.Port == 0 {
		return nil
	}
	return r.listen(ctx)
}

// deriveID derives an id for a collector without a configured id. taken lists ids that other nodes
// own. A node that has lost its data directory derives the same id again, and so receives the files
// that other nodes have queued for the collector.
func (r *registrar) deriveID(taken ...string) fsm.CollectorID {
	sum := sha256.Sum256([]byte(strings.Join(append([]string{strings.ToLower(r.name), r.cfg.Spool}, taken...), "\x00")))
	return fsm.CollectorID(fmt.Sprintf("%s%x", derivedPrefix(r.cfg.Cluster), sum[:derivedBytes]))
}

// derivedBytes is the length of the hash at the end of a derived id.
const derivedBytes = 6

func derivedPrefix(cluster fsm.ClusterName) string {
	return string(cluster[:min(len(cluster), 80)]) + "-"
}

// switchID switches a collector that has never been registered to the next derived id. It closes
// the collector, and the next registration attempt reopens it.
func (r *registrar) switchID(ctx context.Context) error {
	next := r.deriveID(string(r.effective.ID))
	r.log.Info("collector id belongs to another node; choosing a new id", "collector", r.effective.ID, "next", next)
	if err := r.store(assignment{ID: next}); err != nil {
		return err
	}
	r.effective.ID = next
	return r.close(ctx)
}

// listen opens the collector on its current port. If that port is in use and was not configured,
// listen gives it up and returns nil.
func (r *registrar) listen(ctx context.Context) error {
	closeCollector, err := r.open(ctx, r.effective, r.stored().Former)
	if err != nil && r.cfg.Port == 0 && dial.Is(err, syscall.EADDRINUSE) {
		r.log.Warn("port is in use on this machine; requesting another port", "collector", r.effective.ID, "port", r.effective.Port)
		r.skipPort()
		return nil
	}
	if err != nil {
		return err
	}
	r.closeCollector = closeCollector
	return nil
}

// skipPort makes the next registration request a different port.
func (r *registrar) skipPort() {
	r.skip = append(r.skip[max(0, len(r.skip)-maxSkipped):], r.effective.Port)
	r.effective.Port = 0
}

// close closes the collector if it is open.
func (r *registrar) close(ctx context.Context) error {
	closeCollector := r.closeCollector
	r.closeCollector = nil
	if closeCollector == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, reopenTime)
	defer cancel()
	return closeCollector(ctx)
}

// loop registers the collector, and registers it again whenever the table disagrees or a heartbeat
// is due. It returns when ctx ends.
func (r *registrar) loop(ctx context.Context) {
	var retries retry.Backoff
	for ctx.Err() == nil {
		resumed := r.resumed.next()
		index, err := r.register(ctx)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			r.fail(err)
			if r.backOff(ctx, retries.Next(retryPolicy(r.beats != nil, err)), err, resumed) {
				retries.Reset()
			}
			continue
		}
		r.failure.set("", nil)
		began := time.Now()
		lost := r.awaitMismatch(ctx, index)
		if !lost || time.Since(began) >= retry.Control.Limit() {
			retries.Reset()
		}
		if lost { // back off, because the table may never match the registration
			await.Sleep(ctx, retries.Next(retry.Control))
		}
	}
}

// backOff waits before the next attempt. After a conflict it returns as soon as the table no
// longer has the id under another node, because files bypass the collector from then on. Otherwise
// it returns early when resumed is closed or a worker's missing cluster appears, and reports whether that happened.
func (r *registrar) backOff(ctx context.Context, delay time.Duration, cause error, resumed <-chan struct{}) (woken bool) {
	if isPoolDenied(cause) {
		return r.awaitCluster(ctx, delay, resumed)
	}
	if !errors.Is(cause, httpapi.ErrConflict) || !r.isListedForOther() {
		await.SleepOrWake(ctx, delay, resumed)
		return hasFired(resumed)
	}
	ctx, cancel := context.WithTimeout(ctx, delay)
	defer cancel()
	r.tables.await(ctx, func(fsm.Table) bool { return !r.isListedForOther() })
	return false
}

// isListedForOther reports whether the table has the collector's id under another node.
func (r *registrar) isListedForOther() bool {
	c, listed := r.tables.current().Clusters[r.cfg.Cluster].Collector(r.effective.ID)
	return listed && c.Node != r.nodeID
}

// reportSuccession calls onSuccession if the collector has never been registered from this data directory,
// and the table has it under another node.
func (r *registrar) reportSuccession() {
	listed, _ := r.tables.current().Clusters[r.cfg.Cluster].Collector(r.effective.ID)
	hasPredecessor := r.isListedForOther() && !listed.IsReservation()
	if r.onSuccession != nil && r.stored().Port == 0 && hasPredecessor {
		r.onSuccession()
	}
}

// register makes one registration attempt, and opens the collector if it is assigned a port. It
// returns the index of the first table that contains the registration.
func (r *registrar) register(ctx context.Context) (uint64, error) {
	if err := r.inherit(ctx); err != nil {
		return 0, err
	}
	if r.closeCollector == nil && r.effective.Port != 0 { // switchID or inherit closed the collector
		if err := r.reopen(ctx); err != nil {
			return 0, err
		}
	}
	if err := r.checkDelisted(ctx); err != nil {
		return 0, err
	}
	reg := httpapi.Registration{Node: r.nodeID, Address: r.address, Port: r.effective.Port, SkipPorts: r.skip}
	r.reportSuccession()
	got, err := r.put(ctx, reg)
	known := r.stored()
	r.reportSuccession() // the table may have arrived meanwhile
	conflictsOnAssignedPort := errors.Is(err, httpapi.ErrConflict) && r.cfg.Port == 0 && r.effective.Port != 0
	switch {
	case err == nil:
	case conflictsOnAssignedPort && r.tables.takenElsewhere(r.address, r.effective.Port, r.effective.ID, known.Former):
		// The port was assigned to another collector while this one was not in the table.
		r.skipPort()
		return 0, errors.Join(err, r.close(ctx))
	case errors.Is(err, httpapi.ErrConflict) && known.Former != "":
		return 0, message.Errorf("%w; this inbox's id was %s before; once no files are queued for that id, run %s",
			err, known.Former, message.RunOnMember("collectors rm", message.Word(string(known.Former))))
	case errors.Is(err, httpapi.ErrConflict) && r.cfg.ID == "":
		// If freeID cannot free the id, an operator must. The error names the id's owner.
		if kept, _ := r.network.freeID(ctx, r.effective); kept && known.Port == 0 {
			return 0, errors.Join(err, r.switchID(ctx))
		}
		return 0, err
	default:
		return 0, err
	}
	if got.Port != r.effective.Port {
		if err := r.moveTo(ctx, got.Port); err != nil {
			return 0, err
		}
	}
	return got.Index, r.store(assignment{ID: r.effective.ID, Port: got.Port})
}

// inherit gives a collector that has never been registered the id of its predecessor, whose queued files it
// then receives. The derived id differs from that id if the new device has its inbox at another path. The id
// is stored before it is registered, so that a crash cannot leave the node with a collector that it does not run.
func (r *registrar) inherit(ctx context.Context) error {
	if r.inheritance == nil || r.cfg.ID != "" || r.stored().Port != 0 || r.stored().Former != "" {
		return nil
	}
	inherited, err := r.inheritance(ctx, r.cfg.Cluster)
	if err != nil || len(inherited.Collectors) == 0 {
		return err
	}
	if r.onSuccession != nil && !inherited.IsReserved {
		r.onSuccession()
	}
	if err := r.assignments.adopt(r.cfg.Spool, inherited.Collectors); err != nil {
		return err
	}
	id := r.stored().ID
	if id == r.effective.ID {
		return nil
	}
	r.log.Info("collector takes the id that the network has for this site", "collector", r.effective.ID, "next", id)
	r.effective.ID = id
	return r.close(ctx)
}

// checkDelisted runs before a member's first registration. It detects that a collector has left the table while its node
// was down: an operator has removed it.
func (r *registrar) checkDelisted(ctx context.Context) error {
	known := r.stored()
	wasRegistered := known.Port != 0 && known.Former == ""
	if r.isListed == nil || !wasRegistered {
		r.isListed = nil
		return nil
	}
	listed, err := r.isListed(ctx, known.ID)
	if err != nil {
		return err
	}
	r.isListed = nil
	if !listed {
		r.delisted.Store(new(time.Now()))
		r.log.Warn("the collector was removed from the table while this node was down, and may have missed files", "collector", known.ID)
	}
	return nil
}

// put sends a registration. On a client node it is also a heartbeat.
func (r *registrar) put(ctx context.Context, reg httpapi.Registration) (httpapi.Registered, error) {
	if r.beats != nil {
		reg.External = true
		reg.Heartbeat = r.beats.Announced().String()
	}
	if r.cfg.Worker {
		_, exists := r.tables.current().Clusters[r.cfg.Cluster]
		reg.Worker = !exists
	}
	began := time.Now()
	got, err := r.network.PutCollector(ctx, string(r.cfg.Cluster), string(r.effective.ID), reg)
	if err == nil && r.beats != nil {
		r.beats.RecordDelay(time.Since(began))
	}
	if reg.Worker && errors.Is(err, httpapi.ErrForbidden) {
		return got, poolDeniedError{err}
	}
	return got, err
}

// reopen is like listen, with a time limit.
func (r *registrar) reopen(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, reopenTime)
	defer cancel()
	return r.listen(ctx)
}

// moveTo opens the collector on a newly assigned port. After an error the collector is closed.
func (r *registrar) moveTo(ctx context.Context, port int) error {
	if r.closeCollector != nil {
		r.skipPort()
		if err := r.close(ctx); err != nil {
			return err
		}
	}
	r.effective.Port = port
	if err := r.reopen(ctx); err != nil {
		r.effective.Port = 0 // the next attempt requests a port again and opens it
		return err
	}
	if r.closeCollector == nil {
		return fmt.Errorf("port %d is in use on this machine", port)
	}
	return nil
}

// awaitMismatch waits until the table disagrees with the registration, or until the registrar must
// send a heartbeat. It reports whether the table disagrees.
func (r *registrar) awaitMismatch(ctx context.Context, index uint64) (lost bool) {
	// A legacy server returns no index, so it is unknown which table should contain the
	// registration. In that case only the heartbeat repeats the registration.
	isLost := func(t fsm.Table) bool { return index > 0 && t.Index >= index && !r.isListedIn(t) }
	if r.beats == nil {
		return r.tables.await(ctx, isLost)
	}
	ctx, rejected := context.WithCancel(ctx)
	defer rejected()
	r.beats.Add(r.effective.ID, func(t fsm.Table) bool { return t.Index >= index && r.isListedIn(t) }, rejected)
	defer r.beats.Remove(r.effective.ID)
	for !lost && ctx.Err() == nil {
		left := r.beats.UntilOverdue(r.effective.ID)
		if left <= 0 {
			break
		}
		bounded, cancel := context.WithTimeout(ctx, left)
		lost = r.tables.await(bounded, isLost)
		cancel()
	}
	return lost
}

// isListedIn reports whether a table lists the collector with its current node, address and port. A
// legacy server's table has no nodes.
func (r *registrar) isListedIn(t fsm.Table) bool {
	c, ok := t.Clusters[r.cfg.Cluster].Collector(r.effective.ID)
	isOwn := ok && (c.Node == r.nodeID || c.Node == "")
	return isOwn && c.Address == r.address && c.Port == r.effective.Port
}

func (r *registrar) fail(err error) {
	reason := fmt.Sprintf("not registered: %v", err)
	if r.status() != reason {
		r.log.Debug("collector is not registered", "collector", r.effective.ID, "err", err)
	}
	r.failure.set(reason, err)
}

// status returns why the collector is not registered, or "" if it is. Safe for concurrent use.
func (r *registrar) status() string {
	return r.failure.get().Reason
}
