package network

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/consensus"
	"github.com/bucket-relay/bucket-relay/node/datadir"
)

const (
	// writeBudget bounds how long a write looks for a leader before it is
	// answered 503: an election takes less, as a rule, and who asks is told
	// within a second.
	writeBudget = 700 * time.Millisecond
	// writePause is between two looks for a leader.
	writePause = 25 * time.Millisecond
)

// write brings one command to the leader: this node, or another, to which call
// carries it. A request of another node is not passed on again. While there is
// no leader it waits for one, within writeBudget. A try whose outcome is
// unknown is repeated under the same request id, so it happens once.
func (n *Network) write(ctx context.Context, body fsm.Body, call func(context.Context, *httpapi.Client) error) (res fsm.Result, err error) {
	m, err := n.asMember()
	if err != nil {
		return res, err
	}
	id := httpapi.RequestID(ctx)
	if id == "" {
		id = datadir.NewID()
	}
	cmd := fsm.Command{ReqID: id, Actor: m.cfg.Name, Body: body}
	err = m.atLeader(ctx, id, func(ctx context.Context) (err error) {
		res, err = m.propose(ctx, cmd)
		return err
	}, call)
	return res, err
}

// longAtLeader is atLeader for what may take long once a leader is found: ctx alone bounds it.
func (m *member) longAtLeader(ctx context.Context, here func(context.Context) error, call func(context.Context, *httpapi.Client) error) error {
	return m.atLeader(context.WithoutCancel(ctx), datadir.NewID(),
		func(context.Context) error { return here(ctx) },
		func(_ context.Context, c *httpapi.Client) error {
			return call(httpapi.Forward(ctx, datadir.NewID()), c)
		})
}

// atLeader runs here where this node leads, else call at the node that does.
func (m *member) atLeader(ctx context.Context, requestID string, here func(context.Context) error,
	call func(context.Context, *httpapi.Client) error) error {
	limit, cancel := context.WithTimeout(ctx, writeBudget)
	defer cancel()
	var last error
	for {
		err := m.tryLeader(limit, requestID, here, call)
		if err == nil || !worthAnotherTry(err) {
			return apiError(err)
		}
		if last == nil || !errors.Is(err, context.DeadlineExceeded) {
			last = err
		}
		if sleep(limit, writePause); limit.Err() != nil {
			return m.noLeader(ctx, last)
		}
	}
}

// errNobodyLeads is returned while no leader is known.
var errNobodyLeads = errors.New("no leader is known")

// errUnnamed is returned until a new network has its id, which its first leader gives
// it. Nothing may be in the table before: whoever follows it has to know whose it is.
var errUnnamed = errors.New("the network has no id yet")

func (m *member) tryLeader(ctx context.Context, requestID string, here func(context.Context) error,
	call func(context.Context, *httpapi.Client) error) error {
	if st := m.peer.Status(); st.Role == consensus.RoleLeader {
		if st.NetworkID == "" {
			return errUnnamed
		}
		err := here(ctx)
		if err == nil {
			httpapi.TellIndex(ctx, m.peer.FSM().View().Table.Index)
		}
		return err
	}
	if httpapi.Forwarded(ctx) {
		return errNobodyLeads // the sender thinks that it is this node: it may be, in a moment
	}
	c, err := m.leaderClient()
	if err != nil {
		return err
	}
	return call(httpapi.Forward(ctx, requestID), c)
}

// leaderClient is the API of another node that leads.
func (m *member) leaderClient() (*httpapi.Client, error) {
	leader, ok := m.leader()
	if !ok || leader.NodeID == m.id.Get().NodeID {
		return nil, errNobodyLeads
	}
	return m.clients.get(leader.HTTP())
}

// worthAnotherTry reports whether an error may be gone in a moment, with
// another leader.
func worthAnotherTry(err error) bool {
	_, notLeader := errors.AsType[*consensus.NotLeaderError](err)
	return notLeader || errors.Is(err, errNobodyLeads) || errors.Is(err, errUnnamed) || errors.Is(err, consensus.ErrUnavailable) ||
		errors.Is(err, httpapi.ErrNoLeader) || errors.Is(err, httpapi.ErrNoQuorum) || errors.Is(err, httpapi.ErrNoNode) ||
		errors.Is(err, context.DeadlineExceeded)
}

// noLeader words why a write could not be done.
func (m *member) noLeader(ctx context.Context, last error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if reason := m.reason(m.peer.Status()); reason != "" {
		return fmt.Errorf("%w: %s", httpapi.ErrNoLeader, strings.TrimPrefix(reason, "no leader: "))
	}
	if errors.Is(last, consensus.ErrUnavailable) || errors.Is(last, httpapi.ErrNoQuorum) {
		return fmt.Errorf("%w: %w", httpapi.ErrNoQuorum, last)
	}
	return fmt.Errorf("%w: %w", httpapi.ErrNoLeader, last)
}

// apiErrors is how what the inner rooms return is called on the wire.
var apiErrors = []struct{ inner, api error }{
	{fsm.ErrInvalid, httpapi.ErrInvalid},
	{fsm.ErrNotFound, httpapi.ErrNotFound},
	{fsm.ErrTaken, httpapi.ErrConflict},
	{fsm.ErrInUse, httpapi.ErrConflict},
	{fsm.ErrNoPort, httpapi.ErrNoPort},
	{fsm.ErrBadSnapshot, httpapi.ErrBadSnapshot},
	{consensus.ErrOutdated, httpapi.ErrOutdated},
	{consensus.ErrQuorum, httpapi.ErrQuorumRisk},
	{consensus.ErrUnknownServer, httpapi.ErrNotFound},
	{consensus.ErrWrongNetwork, httpapi.ErrWrongNetwork},
	{consensus.ErrTooLarge, httpapi.ErrBadSnapshot},
	{consensus.ErrNoState, httpapi.ErrNotInNetwork},
	{consensus.ErrUnavailable, httpapi.ErrNoQuorum},
	{consensus.ErrClosed, httpapi.ErrUnavailable},
}

// renamed is an error of an inner room that is one of the wire, too. Its words stay: both say the same.
type renamed struct {
	error
	api error
}

// Unwrap gives both.
func (r renamed) Unwrap() []error { return []error{r.api, r.error} }

func apiError(err error) error {
	for _, e := range apiErrors {
		if errors.Is(err, e.inner) {
			return renamed{err, e.api}
		}
	}
	if _, ok := errors.AsType[*consensus.NotLeaderError](err); ok {
		return fmt.Errorf("%w: %w", httpapi.ErrNoLeader, err)
	}
	return err
}
