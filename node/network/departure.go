package network

import (
	"context"
	"net/http"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// Departure permanently removes a node from its network, and records that the node has left. Safe for concurrent use.
type Departure struct {
	network    connection
	collectors *Collectors
	lifetime   context.Context                             // ends when Network.StopRegistering begins
	work       *sync.WaitGroup                             // counts a running Leave, so that Network.StopRegistering waits for it
	leftBehind func() (sentences []string, wouldLose bool) // see CheckWith; may be nil
	gone       chan struct{}                               // closed when the node has left
}

func newDeparture(lifetime context.Context, network connection, collectors *Collectors, work *sync.WaitGroup) *Departure {
	return &Departure{
		network:    network,
		collectors: collectors,
		lifetime:   lifetime,
		work:       work,
		gone:       make(chan struct{}),
	}
}

// CheckWith sets the function that describes the files which a node would leave behind, and reports whether that
// needs force. Call it before the admin API starts.
func (d *Departure) CheckWith(leftBehind func() (sentences []string, wouldLose bool)) {
	d.leftBehind = leftBehind
}

// Leave permanently removes this node from the network. A nil error means that the member, or the client's collectors,
// have been removed from the network. The node then stops by itself.
func (d *Departure) Leave(ctx context.Context) error {
	if d.collectors.cfg.Kind() == config.KindClient {
		_, c := d.network.parts()
		if c == nil {
			return errStarting
		}
		return d.leave(func() error { return c.leave(ctx, d.collectors.registrars.all()) })
	}
	m, err := d.network.Member()
	if err != nil {
		return err
	}
	return d.leave(func() error { return m.leave(d.lifetime) }) // not ctx, because the caller may disconnect
}

// Leaving reports whether a call to Leave is in progress.
func (d *Departure) Leaving() bool { return d.collectors.registrars.isLeaving() }

// Gone returns a channel that is closed when the node has permanently left its network.
func (d *Departure) Gone() <-chan struct{} { return d.gone }

// HasLeft reports whether the node has permanently left its network.
func (d *Departure) HasLeft() bool {
	select {
	case <-d.gone:
		return true
	default:
		return false
	}
}

// leave calls do to remove the node from the network. It stops the registrars first, because they
// would register the collectors again immediately. Only one call may run at a time, because a
// failing call would undo the work of the other.
func (d *Departure) leave(do func() error) error {
	registrars := &d.collectors.registrars
	if err := registrars.beginLeave(d.work); err != nil {
		return err
	}
	defer d.work.Done()
	registrars.stopLoops()
	if err := do(); err != nil {
		registrars.cancelLeave()
		d.collectors.StartRegistering()
		return err
	}
	registrars.completeLeave(d.gone)
	return nil
}

func (d *Departure) serveLeave(w http.ResponseWriter, r *admin.Request) error {
	force, err := r.Flag("force")
	if err != nil {
		return err
	}
	var warnings []string
	wouldLose := false
	if d.leftBehind != nil {
		warnings, wouldLose = d.leftBehind()
	}
	if wouldLose && !force {
		return httpapi.Problemf(httpapi.ErrConflict, "the node has not left, because a worker has files that no other node retains: %s. "+
			"Let the worker finish, rescue the files, or use --force (in the API, ?force)", strings.Join(warnings, "; also, "))
	}
	if err := d.Leave(r.Context()); err != nil {
		return err
	}
	w.Header()[httpapi.HeaderWarning] = warnings
	return admin.Changed(w, r, "node left", "")
}
