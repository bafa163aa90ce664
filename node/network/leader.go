package network

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/internal/apierror"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

const (
	// writeBudget bounds how long a write waits for a leader before it fails with 503. An election
	// usually takes less time, and the caller gets a response within a second. An attempt at a known
	// leader may take longer; see commitBudget.
	writeBudget = 700 * time.Millisecond
	// electionBudget replaces writeBudget for a command, which does not retry. It covers the detection of a lost
	// leader and several rounds of voting on busy machines.
	electionBudget = 5 * time.Second
	// commitBudget bounds an attempt at a leader that stays in office, and so only waits for disks.
	commitBudget = 7 * time.Second
	// leaderCheckInterval is how often a waiting write looks for the leader. It does not grow, because the
	// whole wait is shorter than the first few delays of a backoff.
	leaderCheckInterval = 25 * time.Millisecond
)

// Write submits one command to the leader. If another node is the leader, call forwards the command
// to it. A forwarded request is not forwarded again. Write waits up to writeBudget for a leader. It
// retries an attempt with an unknown outcome under the same request ID, so the command is applied
// at most once.
func (m *Member) Write(ctx context.Context, body fsm.Body, call func(context.Context, *httpapi.Client) error) (res fsm.Result, err error) {
	id := httpapi.RequestID(ctx)
	if id == "" {
		id = datadir.NewID()
	}
	cmd := fsm.Command{ReqID: id, Actor: m.cfg.Name, Body: body}
	err = m.atLeader(ctx, id, func(ctx context.Context) (err error) {
		res, err = m.proposer.propose(ctx, cmd)
		return withRetryAfter(body, nameOwner(err, m.peer.DisplayName))
	}, call)
	return res, err
}

// Read makes a linearizable read. It calls here with the state if this member is the leader, and otherwise call with
// a client for the leader. Either may be called several times.
func (m *Member) Read(ctx context.Context, here func(fsm.View), call func(context.Context, *httpapi.Client) error) error {
	return m.atLeader(ctx, datadir.NewID(), func(ctx context.Context) error {
		if err := m.peer.Confirm(ctx); err != nil {
			return err
		}
		here(m.View())
		return nil
	}, call)
}

// Confirm returns when the local table contains every write that was
// acknowledged before the call. It gets the table index from the leader and waits for the local
// table to reach it.
func (m *Member) Confirm(ctx context.Context) error {
	var index uint64
	err := m.Read(ctx,
		func(v fsm.View) { index = v.Table.Index },
		func(ctx context.Context, c *httpapi.Client) (err error) {
			index, err = c.ConsistentIndex(ctx)
			return err
		})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if !m.tables.await(ctx, func(t fsm.Table) bool { return t.Index >= index }) {
		return fmt.Errorf("%w: this node has not caught up with the leader", httpapi.ErrUnavailable)
	}
	return nil
}

// CheckLevel returns ErrOutdated while the command level of any member, even outside raft, is below level.
func (m *Member) CheckLevel(level int) error {
	old := m.peer.Outdated(level)
	for _, one := range m.pool.Members() {
		if one.Reachable() && one.Level < level {
			old = append(old, one.Name)
		}
	}
	if len(old) > 0 {
		return fmt.Errorf("%w: first upgrade %s", httpapi.ErrOutdated, strings.Join(slices.Compact(slices.Sorted(slices.Values(old))), ", "))
	}
	return nil
}

// leader returns the leader according to raft, or according to gossip if raft knows no leader.
func (m *Member) leader() (membership.Member, bool) {
	id := m.peer.Status().LeaderID
	for _, one := range m.pool.Members() {
		byRaft := one.NodeID == id && one.State != membership.StateLeft // gossip may wrongly give up on a distant leader
		byGossip := id == "" && one.Reachable() && httpapi.Role(one.Role) == httpapi.RoleLeader
		if byRaft || byGossip {
			return one, true
		}
	}
	return membership.Member{}, false
}

// leaderName returns the leader's name, or "" if there is no leader.
func (m *Member) leaderName() string {
	if m.peer.Status().Role == consensus.RoleLeader {
		return m.cfg.Name
	}
	leader, _ := m.leader()
	return leader.Name
}

// longAtLeader is like atLeader for slow operations. Once a leader is found, only ctx bounds the
// operation.
func (m *Member) longAtLeader(
	ctx context.Context, here func(context.Context) error, call func(context.Context, *httpapi.Client) error,
) error {
	return m.atLeader(context.WithoutCancel(ctx), datadir.NewID(),
		func(context.Context) error { return here(ctx) },
		func(_ context.Context, c *httpapi.Client) error {
			return call(httpapi.Forward(ctx, datadir.NewID()), c)
		})
}

// atLeader runs here(ctx) if this node is the leader, and otherwise call(ctx, client) with a client
// for the leader. It retries for up to writeBudget, or while [Member.awaitsElection].
func (m *Member) atLeader(ctx context.Context, requestID string, here func(context.Context) error,
	call func(context.Context, *httpapi.Client) error) error {
	limit, cancel := context.WithTimeout(ctx, commitBudget)
	defer cancel()
	start := time.Now()
	round := start // each round has the whole writeBudget
	var last error
	inDoubt := false // an attempt may have reached a leader
	for {
		patience := round.Add(writeBudget * time.Duration(m.cfg.Network.RaftMultiplier))
		err := m.whileLeaderStays(limit, patience, func(ctx context.Context) error { return m.tryLeader(ctx, requestID, here, call) })
		if err == nil || !isRetryable(err) {
			return apierror.From(err)
		}
		if last == nil || !errors.Is(err, context.DeadlineExceeded) {
			last = err
		}
		if !errors.Is(err, errNoLeader) && !errors.Is(err, errNoNetworkID) {
			inDoubt = true
		}
		await.Sleep(limit, min(leaderCheckInterval, writeBudget-time.Since(round)))
		if time.Since(round) >= writeBudget && m.awaitsElection(ctx, start) {
			round = time.Now()
		}
		if time.Since(round) >= writeBudget || limit.Err() != nil {
			return m.noLeader(ctx, last, inDoubt)
		}
	}
}

// awaitsElection reports whether a request that began at start waits on for a leader. It does not wait for an election
// that lacks its voters.
func (m *Member) awaitsElection(ctx context.Context, start time.Time) bool {
	return httpapi.AwaitsElection(ctx) && time.Since(start) < electionBudget && m.absences.census().quorumRemedy() == nil
}

// whileLeaderStays runs an attempt. After the time patience, the attempt fails with context.DeadlineExceeded as soon as
// the leader is in doubt. A write therefore waits for busy disks, but not for a lost quorum.
func (m *Member) whileLeaderStays(ctx context.Context, patience time.Time, attempt func(context.Context) error) error {
	leader := m.workingLeader()
	watched, cancel := context.WithCancelCause(ctx)
	var watch sync.WaitGroup
	defer watch.Wait()
	defer cancel(nil)
	watch.Go(func() {
		await.Sleep(watched, time.Until(patience))
		for watched.Err() == nil && leader != "" && m.workingLeader() == leader {
			await.Sleep(watched, leaderCheckInterval)
		}
		cancel(context.DeadlineExceeded)
	})
	err := attempt(watched)
	if errors.Is(err, context.Canceled) && ctx.Err() == nil {
		return cmp.Or(context.Cause(watched), err)
	}
	return err
}

// workingLeader returns the id of the leader if it is worth a longer wait, and otherwise "". A node outside raft gets no
// heartbeats, so it waits longer only if gossip reports a slow disk.
func (m *Member) workingLeader() string {
	if m.peer.IsOnlyVoter() { // even if its disk hangs, no other leader could respond sooner
		return m.id.Get().NodeID
	}
	if st := m.peer.Status(); st.Role.InRaft() {
		return st.LeaderID
	}
	isSlow := func(g membership.Member) bool { return g.Reachable() && g.RaftHealth.SlowSyncMS > 0 }
	if !slices.ContainsFunc(m.pool.Members(), isSlow) {
		return ""
	}
	leader, _ := m.leader()
	return leader.NodeID
}

// errNoLeader is returned while no leader is known.
var errNoLeader = errors.New("no leader is known")

// errNoNetworkID is returned until the first leader has assigned the network id. The table must stay
// empty until then, because followers need to know which network a table belongs to.
var errNoNetworkID = errors.New("the network has no id yet")

func (m *Member) tryLeader(ctx context.Context, requestID string, here func(context.Context) error,
	call func(context.Context, *httpapi.Client) error) error {
	if st := m.peer.Status(); st.Role == consensus.RoleLeader {
		if st.NetworkID == "" {
			return errNoNetworkID
		}
		if err := m.peer.CatchUp(ctx); err != nil { // a restarted member can win an election before it replays its log
			return err
		}
		err := here(ctx)
		if err == nil {
			httpapi.TellIndex(ctx, m.peer.FSM().View().Table.Index)
		}
		return err
	}
	if httpapi.Forwarded(ctx) {
		return errNoLeader // the sender considers this node the leader, which it may soon be
	}
	c, err := m.leaderClient()
	if err != nil {
		return err
	}
	if err = call(httpapi.Forward(ctx, requestID), c); errors.Is(err, httpapi.ErrNotInNetwork) {
		return errNoLeader // the last known leader is restarting
	}
	return shorten(err)
}

// leaderClient returns a client for the leader's admin API, if another node is the leader.
func (m *Member) leaderClient() (*httpapi.Client, error) {
	leader, ok := m.leader()
	if !ok || leader.NodeID == m.id.Get().NodeID {
		return nil, errNoLeader
	}
	return m.clients.get(leader.HTTP())
}

// isRetryable reports whether an error is transient and may end with a leader change. A leader that is stopping
// responds with httpapi.ErrUnavailable.
func isRetryable(err error) bool {
	_, notLeader := errors.AsType[*consensus.NotLeaderError](err)
	transient := []error{
		errNoLeader, errNoNetworkID, consensus.ErrUnavailable, context.DeadlineExceeded,
		httpapi.ErrNoLeader, httpapi.ErrNoQuorum, httpapi.ErrNoNode, httpapi.ErrUnavailable,
	}
	return notLeader || slices.ContainsFunc(transient, func(target error) bool { return errors.Is(err, target) })
}

// noLeaderError is httpapi.ErrNoLeader with a message that explains it.
type noLeaderError string

func (e noLeaderError) Error() string { return string(e) }

func (noLeaderError) Unwrap() error { return httpapi.ErrNoLeader }

// The parts of an error from noLeader that address the sender of a request.
const (
	outcomeNone    = "the request had no effect"
	outcomeInDoubt = "the request may still take effect"
	adviceRetry    = "try again"
)

var outcomePattern = regexp.MustCompile("; (" + outcomeNone + "|" + outcomeInDoubt + ")|; " + adviceRetry + "$")

// withoutOutcome adapts the text of an error to a report, whose reader has sent no request. It takes a text because the
// error may come from another member.
func withoutOutcome(text string) string { return outcomePattern.ReplaceAllString(text, "") }

// noLeader returns the error for a write that no leader has confirmed. inDoubt says that a leader may have received it.
func (m *Member) noLeader(ctx context.Context, last error, inDoubt bool) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	peer := m.peer.Status()
	outcome := outcomeNone
	if inDoubt || httpapi.Forwarded(ctx) { // the forwarding node may have reached another leader
		outcome = outcomeInDoubt
	}
	reason := m.reason(peer)
	if remedy := m.keyFault().RemedyText(); remedy != nil {
		reason = m.otherKeyReason()
		outcome = outcome + "; " + m.cfg.Place().Text(remedy)
	} else if remedy := m.absences.census().quorumRemedy(); remedy != nil {
		// without the failed attempts to join the missing nodes
		reason = peer.Reason
		outcome = outcome + "; " + m.cfg.Place().Text(remedy)
	}
	if reason != "" {
		return noLeaderError(reason + "; " + outcome)
	}
	outcome += "; " + adviceRetry
	if errors.Is(last, context.DeadlineExceeded) { // a leader is known, and gossip sees a majority
		if m.peer.IsOnlyVoter() {
			return fmt.Errorf("%w: %s is the only voter and did not store the change in time; %s; check the load on its disk and processors",
				httpapi.ErrNoQuorum, m.cfg.Name, outcome)
		}
		outcome += "; if this repeats, " + m.cfg.Place().Text(m.absences.census().delayRemedy())
	}
	if errors.Is(last, consensus.ErrUnavailable) || errors.Is(last, httpapi.ErrNoQuorum) {
		return fmt.Errorf("%w: %w; %s", httpapi.ErrNoQuorum, last, outcome)
	}
	return fmt.Errorf("%w: %w; %s", httpapi.ErrNoLeader, last, outcome)
}
