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
	// registerTime bounds one try to register.
	registerTime = 5 * time.Second
	// maxSkipped bounds the ports that the network is told to skip. Older ones may
	// be free again.
	maxSkipped = 200
)

// registry is where collectors and clusters are made known. The member and the client of a
// network each are one.
type registry interface {
	PutCollector(ctx context.Context, cluster, id string, reg httpapi.Registration) (httpapi.Registered, error)
	PutCluster(ctx context.Context, name string, spec httpapi.ClusterSpec) error
	// clusterNow returns a cluster as the network has it, with every change that was
	// acknowledged before; ErrNotFound when it has none of that name.
	clusterNow(ctx context.Context, name fsm.ClusterName) (httpapi.ClusterSpec, error)
	// makeRoom takes a dead collector out that has the id of this one, if that is for this node to do.
	// kept says that the id is another node's, and stays that.
	makeRoom(ctx context.Context, has config.Collector) (kept bool, err error)
}

// registrar keeps one collector of this node known to the network, under the id
// and port that it was given or gives, and opens it as soon as these are known.
// Everything but status is for the goroutine of loop, or for the start before it.
type registrar struct {
	cfg       config.Collector // as configured
	reach     string           // the address that others are told
	name      string           // of the node; it tells a client from others by its address, too
	nodeID    string
	heartbeat time.Duration // 0: a member runs it, which needs none
	network   registry
	tables    *tableStore
	given     *assignments
	log       *slog.Logger
	open      func(ctx context.Context, c config.Collector, former fsm.CollectorID) (closes func(context.Context) error, err error)

	has    config.Collector            // with the id and port in force; port 0 while there is none
	skip   []int                       // ports that are taken on this machine
	closes func(context.Context) error // nil while the collector is not open

	registration

	why obstacle // it is not registered
}

// known is what was noted of the collector.
func (r *registrar) known() assigned { return r.given.Get(r.cfg.Spool) }

func (r *registrar) note(a assigned) error { return r.given.set(r.cfg.Spool, a) }

// begin gives the collector its id, and opens it if its port is known: from the
// configuration, or from an earlier run. So a node that starts with nobody else
// there receives.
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

// lastingID is the id of a collector that has none, and can't have those that are taken. A node that has
// lost its data directory comes to the same one again, and so to what waits for the collector at other nodes.
func (r *registrar) lastingID(taken ...string) fsm.CollectorID {
	sum := sha256.Sum256([]byte(strings.Join(append([]string{strings.ToLower(r.name), r.cfg.Spool}, taken...), "\x00")))
	return fsm.CollectorID(fmt.Sprintf("%s-%x", r.cfg.Cluster[:min(len(r.cfg.Cluster), 80)], sum[:6]))
}

// takeOtherID gives the collector an id that nobody has, before it was ever registered. It is open again from the
// next try to register on.
func (r *registrar) takeOtherID(ctx context.Context) error {
	next := r.lastingID(string(r.has.ID))
	r.log.Info("id belongs to another node, taking another", "collector", r.has.ID, "next", next)
	if err := r.note(assigned{ID: next}); err != nil {
		return err
	}
	r.has.ID = next
	return r.close(ctx)
}

// listen opens the collector at the port it has. A port that is taken on this
// machine is given back, if the configuration does not insist on it.
func (r *registrar) listen(ctx context.Context) error {
	closes, err := r.open(ctx, r.has, r.known().Former)
	if err != nil && r.cfg.Port == 0 && errors.Is(err, syscall.EADDRINUSE) {
		r.log.Warn("port is taken on this machine, asking for another", "collector", r.has.ID, "port", r.has.Port)
		r.skipPort()
		return nil
	}
	if err == nil {
		r.closes = closes
	}
	return err
}

// skipPort has the network give another port.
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

// loop registers the collector and repeats it whenever the table says something
// else, or the heartbeat is due, until ctx ends.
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
		if lost { // a table may never say what was registered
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

// register makes the collector known once, and opens it where it is given a port.
// It returns the index from which on the table has it.
func (r *registrar) register(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, registerTime)
	defer cancel()
	if r.closes == nil && r.has.Port != 0 { // it was closed to have another id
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
		// Somebody else was given our port while we were not in the table.
		r.skipPort()
		return 0, errors.Join(err, r.close(ctx))
	case errors.Is(err, httpapi.ErrConflict) && known.Former != "":
		return 0, fmt.Errorf("%w; it was %s before: when nothing is owed to that any more, `bucket-relay collectors rm %[2]s` makes room", err, known.Former)
	case errors.Is(err, httpapi.ErrConflict) && r.cfg.ID == "":
		// Where it can't make room, a person does it, who is told whose the id is.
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

// moveTo opens the collector at the port that it was given. On an error it is at none.
func (r *registrar) moveTo(ctx context.Context, port int) error {
	if r.closes != nil {
		r.skipPort()
		if err := r.close(ctx); err != nil {
			return err
		}
	}
	r.has.Port = port
	if err := r.listen(ctx); err != nil {
		r.has.Port = 0 // to be asked for again, and opened then
		return err
	}
	if r.closes == nil {
		return fmt.Errorf("port %d is taken on this machine", port)
	}
	return nil
}

// stay waits while the network knows the collector as it is, until the next
// heartbeat is due. It reports whether the table says something else.
func (r *registrar) stay(ctx context.Context, index uint64) (lost bool) {
	if r.heartbeat > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.heartbeat)
		defer cancel()
	}
	// Without an index, as from the original's server, nobody can tell since when
	// the table has it: then only the heartbeat repeats it.
	return r.tables.await(ctx, func(t fsm.Table) bool { return index > 0 && t.Index >= index && !r.agrees(t) })
}

// agrees reports whether a table has the collector as it is. The original's
// network server knows no nodes.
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

// status says why the collector is not known to the network; empty when it is.
// Safe for concurrent use.
func (r *registrar) status() string {
	why, _ := r.why.get()
	return why
}
