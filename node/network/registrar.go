package network

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
)

const (
	registerPauseMin = 100 * time.Millisecond
	registerPauseMax = 5 * time.Second
	// registerTime is the timeout of one registration attempt.
	registerTime = 5 * time.Second
	// maxSkipped bounds the list of ports that the network is asked to skip. The oldest entries are
	// dropped, because those ports may be free again.
	maxSkipped = 200
)

// registry registers collectors and creates clusters. Network implements it for a member, and
// client for a client node.
type registry interface {
	PutCollector(ctx context.Context, cluster, id string, reg httpapi.Registration) (httpapi.Registered, error)
	PutCluster(ctx context.Context, name string, spec httpapi.ClusterSpec) error
	// clusterNow returns a cluster's settings, including every acknowledged change. It returns
	// ErrNotFound if the cluster does not exist.
	clusterNow(ctx context.Context, name fsm.ClusterName) (httpapi.ClusterSpec, error)
	// makeRoom removes a dead collector that holds this collector's id, if this node is responsible
	// for that. kept reports that the id permanently belongs to another node.
	makeRoom(ctx context.Context, has config.Collector) (kept bool, err error)
}

// registrar keeps one local collector registered under its configured or assigned id and port, and
// opens the collector as soon as both are known. Except for status, its methods are called only
// during setup and then by the goroutine that runs loop.
type registrar struct {
	cfg       config.Collector // as configured
	reach     string           // the advertised address
	name      string           // the node's name; for a client node, also its address
	nodeID    string
	heartbeat time.Duration // 0 on a member, which needs no heartbeat
	network   registry
	tables    *tableStore
	given     *assignments
	log       *slog.Logger
	open      func(ctx context.Context, c config.Collector, former fsm.CollectorID) (closes func(context.Context) error, err error)

	has    config.Collector            // with the effective id and port; port 0 until one is assigned
	skip   []int                       // ports that are in use on this machine
	closes func(context.Context) error // nil while the collector is not open

	registration

	why obstacle // why the collector is not registered
}

// known returns the collector's stored assignment.
func (r *registrar) known() assigned { return r.given.Get(r.cfg.Spool) }

func (r *registrar) note(a assigned) error { return r.given.set(r.cfg.Spool, a) }

// begin assigns the collector's id, and opens the collector if its port is configured or stored. A
// node can therefore receive files even if it starts while no other member is reachable.
func (r *registrar) begin(ctx context.Context) error {
	if stored := r.known(); r.assignment(stored) != stored {
		if err := r.given.assignIDs(r); err != nil {
			return fmt.Errorf("collector %s: %w", r.assignment(stored).ID, err)
		}
	}
	known := r.known()
	r.has = r.cfg
	r.has.ID, r.has.Port = known.ID, cmp.Or(r.cfg.Port, known.Port)
	r.why.set("not registered yet", nil)
	if r.has.Port == 0 {
		return nil
	}
	return r.listen(ctx)
}

// lastingID derives an id for a collector without a configured id. taken lists ids that other nodes
// own. A node that has lost its data directory derives the same id again, and so receives the files
// that other nodes have queued for the collector.
func (r *registrar) lastingID(taken ...string) fsm.CollectorID {
	sum := sha256.Sum256([]byte(strings.Join(append([]string{strings.ToLower(r.name), r.cfg.Spool}, taken...), "\x00")))
	return fsm.CollectorID(fmt.Sprintf("%s-%x", r.cfg.Cluster[:min(len(r.cfg.Cluster), 80)], sum[:6]))
}

// takeOtherID switches a collector that has never been registered to the next derived id. It closes
// the collector, and the next registration attempt reopens it.
func (r *registrar) takeOtherID(ctx context.Context) error {
	next := r.lastingID(string(r.has.ID))
	r.log.Info("collector id belongs to another node; choosing a new id", "collector", r.has.ID, "next", next)
	if err := r.note(assigned{ID: next}); err != nil {
		return err
	}
	r.has.ID = next
	return r.close(ctx)
}

// listen opens the collector on its current port. If that port is in use and was not configured,
// listen gives it up and returns nil.
func (r *registrar) listen(ctx context.Context) error {
	closes, err := r.open(ctx, r.has, r.known().Former)
	if err != nil && r.cfg.Port == 0 && errors.Is(err, syscall.EADDRINUSE) {
		r.log.Warn("port is in use on this machine; requesting another port", "collector", r.has.ID, "port", r.has.Port)
		r.skipPort()
		return nil
	}
	if err == nil {
		r.closes = closes
	}
	return err
}

// skipPort makes the next registration request a different port.
func (r *registrar) skipPort() {
	r.skip = append(r.skip[max(0, len(r.skip)-maxSkipped):], r.has.Port)
	r.has.Port = 0
}

// close closes the collector if it is open.
func (r *registrar) close(ctx context.Context) error {
	closes := r.closes
	if r.closes = nil; closes == nil {
		return nil
	}
	return closes(ctx)
}

// loop registers the collector, and registers it again whenever the table disagrees or a heartbeat
// is due. It returns when ctx ends.
func (r *registrar) loop(ctx context.Context) {
	pause := registerPauseMin
	for ctx.Err() == nil {
		index, err := r.register(ctx)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			r.fail(err)
			r.backOff(ctx, pause, err)
			pause = min(2*pause, registerPauseMax)
			continue
		}
		r.why.set("", nil)
		began := time.Now()
		lost := r.stay(ctx, index)
		if !lost || time.Since(began) >= registerPauseMax {
			pause = registerPauseMin
		}
		if lost { // back off, because the table may never match the registration
			sleep(ctx, pause)
			pause = min(2*pause, registerPauseMax)
		}
	}
}

// backOff waits before the next attempt. After a conflict it returns as soon as the table no
// longer has the id under another node, because files bypass the collector from then on.
func (r *registrar) backOff(ctx context.Context, pause time.Duration, cause error) {
	ctx, cancel := context.WithTimeout(ctx, pause)
	defer cancel()
	blocked := func() bool {
		c, listed := r.tables.newest().Clusters[r.cfg.Cluster].Collector(r.has.ID)
		return listed && c.Node != r.nodeID
	}
	if !errors.Is(cause, httpapi.ErrConflict) || !blocked() {
		<-ctx.Done()
		return
	}
	r.tables.await(ctx, func(fsm.Table) bool { return !blocked() })
}

// register makes one registration attempt, and opens the collector if it is assigned a port. It
// returns the index of the first table that contains the registration.
func (r *registrar) register(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, registerTime)
	defer cancel()
	if r.closes == nil && r.has.Port != 0 { // takeOtherID closed the collector
		if err := r.listen(ctx); err != nil {
			return 0, err
		}
	}
	reg := httpapi.Registration{Node: r.nodeID, Address: r.reach, Port: r.has.Port, SkipPorts: r.skip}
	if r.heartbeat > 0 {
		reg.External, reg.Heartbeat = true, r.heartbeat.String()
	}
	got, err := r.network.PutCollector(ctx, string(r.cfg.Cluster), string(r.has.ID), reg)
	known := r.known()
	switch {
	case err == nil:
	case errors.Is(err, httpapi.ErrConflict) && r.cfg.Port == 0 && r.has.Port != 0 && r.tables.takenElsewhere(r.reach, r.has.Port, r.has.ID, known.Former):
		// The port was assigned to another collector while this one was not in the table.
		r.skipPort()
		return 0, errors.Join(err, r.close(ctx))
	case errors.Is(err, httpapi.ErrConflict) && known.Former != "":
		return 0, fmt.Errorf("%w; this collector's id was %s before; once no files are queued for that id, run `bucket-relay collectors rm %[2]s`", err, known.Former)
	case errors.Is(err, httpapi.ErrConflict) && r.cfg.ID == "":
		// If makeRoom cannot free the id, an operator must. The error names the id's owner.
		if kept, _ := r.network.makeRoom(ctx, r.has); kept && known.Port == 0 {
			return 0, errors.Join(err, r.takeOtherID(ctx))
		}
		return 0, err
	default:
		return 0, err
	}
	if got.Port != r.has.Port {
		if err := r.moveTo(ctx, got.Port); err != nil {
			return 0, err
		}
	}
	return got.Index, r.note(assigned{ID: r.has.ID, Port: got.Port})
}

// moveTo opens the collector on a newly assigned port. After an error the collector is closed.
func (r *registrar) moveTo(ctx context.Context, port int) error {
	if r.closes != nil {
		r.skipPort()
		if err := r.close(ctx); err != nil {
			return err
		}
	}
	r.has.Port = port
	if err := r.listen(ctx); err != nil {
		r.has.Port = 0 // the next attempt requests a port again and opens it
		return err
	}
	if r.closes == nil {
		return fmt.Errorf("port %d is in use on this machine", port)
	}
	return nil
}

// stay waits until the table disagrees with the registration or the next heartbeat is due. It
// reports whether the table disagrees.
func (r *registrar) stay(ctx context.Context, index uint64) (lost bool) {
	if r.heartbeat > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.heartbeat)
		defer cancel()
	}
	// A legacy server returns no index, so it is unknown which table should contain the
	// registration. In that case only the heartbeat repeats the registration.
	return r.tables.await(ctx, func(t fsm.Table) bool { return index > 0 && t.Index >= index && !r.agrees(t) })
}

// agrees reports whether a table lists the collector with its current node, address and port. A
// legacy server's table has no nodes.
func (r *registrar) agrees(t fsm.Table) bool {
	c, ok := t.Clusters[r.cfg.Cluster].Collector(r.has.ID)
	return ok && (c.Node == r.nodeID || c.Node == "") && c.Address == r.reach && c.Port == r.has.Port
}

// sleep waits for d, or until ctx ends.
func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

func (r *registrar) fail(err error) {
	reason := fmt.Sprintf("not registered: %v", err)
	if r.status() != reason {
		r.log.Debug("collector is not registered", "collector", r.has.ID, "err", err)
	}
	r.why.set(reason, err)
}

// status returns why the collector is not registered, or "" if it is. Safe for concurrent use.
func (r *registrar) status() string {
	why, _ := r.why.get()
	return why
}
