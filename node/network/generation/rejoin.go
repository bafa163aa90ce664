package generation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// passOnTimeout limits one attempt to pass the revocations on. The next attempt continues with the remaining ones.
const passOnTimeout = 30 * time.Second

// readOwnLocked returns the state of a superseded member, including log entries that may not have been committed. The
// caller must hold w.stepping.
func (w *Watcher) readOwnLocked() (*fsm.View, error) {
	if w.own != nil {
		return w.own, nil
	}
	w.cfg.Member.Suspend()
	found, err := consensus.Inspect(filepath.Join(w.cfg.DataDir, datadir.RaftDir))
	if err != nil && !errors.Is(err, consensus.ErrNoState) {
		return nil, err
	}
	own := &found.View
	// A member outside raft has only the table, and a member with a full disk has a newer table than log.
	table, _ := w.cfg.Member.Table()
	revoked := slices.Concat(table.Revoked, own.Table.Revoked)
	if table.Index >= own.Table.Index {
		own.Table = table
	}
	own.Table.Revoked = slices.Compact(slices.Sorted(slices.Values(revoked)))
	w.own = own
	self := w.state.id.Get().NodeID
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lacksLog = !slices.ContainsFunc(found.Servers, func(s voters.Server) bool { return s.ID == self })
	return own, nil
}

// formerMembers returns the members in the catalogue of a superseded member.
func (w *Watcher) formerMembers() (peers []Peer) {
	w.stepping.Lock()
	defer w.stepping.Unlock()
	id := w.state.id.Get()
	if !id.IsSuperseded() {
		return nil
	}
	own, err := w.readOwnLocked()
	if err != nil {
		return nil // passOnRevocations reports it
	}
	for _, n := range own.Nodes {
		if n.ID != id.NodeID {
			peers = append(peers, Peer{n.Name, n.HTTP})
		}
	}
	return peers
}

// passOnRevocations passes the revocations of a superseded member to the newer generation, and looks for a
// successor of the member there. A revocation does not wait for an operator, because the revoked device has access
// meanwhile.
func (w *Watcher) passOnRevocations(ctx context.Context) {
	w.stepping.Lock()
	defer w.stepping.Unlock()
	id := w.state.id.Get()
	newer := w.lastContact()
	if !id.IsSuperseded() || newer.generation != id.Newer.Generation || time.Since(newer.at) > surveyInterval {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, passOnTimeout)
	defer cancel()
	err := w.passOnLocked(ctx, newer.HTTP, newer.generation)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.carryErr = err
}

// passOnLocked makes the requests of passOnRevocations to the member at address. The caller holds w.stepping.
func (w *Watcher) passOnLocked(ctx context.Context, address string, generation uint64) error {
	c, err := w.cfg.Client(address)
	if err != nil {
		return err
	}
	_, _ = w.findSuccessor(ctx, c) // the previous result stays after an error
	return w.carryLocked(ctx, c, generation)
}

// carryLocked gives a generation this member's revocations, once. The caller must hold w.stepping.
func (w *Watcher) carryLocked(ctx context.Context, c *httpapi.Client, generation uint64) error {
	own, err := w.readOwnLocked()
	if err != nil || w.carried == generation {
		return err
	}
	added, err := carryRevocations(ctx, c, *own)
	for _, name := range added {
		w.cfg.Logger.Info("revocation passed to the newer generation", "revoked", name)
	}
	if err == nil {
		w.carried = generation
	}
	return err
}

// findSuccessor records and returns the address of the member that has replaced this member in the newer generation, or "".
//
// A successor has this member's name and runs, or it has this member's id and a raft log. The id must never get a second
// log in one generation, because it could then vote twice in a term.
func (w *Watcher) findSuccessor(ctx context.Context, c *httpapi.Client) (address string, err error) {
	all, err := c.Members(ctx)
	if err != nil {
		return "", err
	}
	id := w.state.id.Get()
	for _, m := range all.Members {
		hasID := m.NodeID == id.NodeID && m.Role != httpapi.RoleFollower
		hasName := m.NodeID != id.NodeID && strings.EqualFold(m.Name, id.Name) && m.State == "alive"
		if hasID || hasName {
			address = m.HTTP
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.successor = address
	return address, nil
}

// Rejoin makes a superseded member discard its raft log and join the newest generation. It keeps its id, its outboxes and
// its inboxes. Rejoin returns before the member has the new table, and is safe to repeat after any error.
//
// It returns ErrConflict if the member is not superseded or has been replaced, and ErrNoLeader if the newer generation is
// unreachable.
func (w *Watcher) Rejoin(ctx context.Context, dryRun bool) (httpapi.Rejoined, error) {
	asked := time.Now()
	w.askAll(ctx, append(w.newerMembers(), w.firstFormerMembers()...))
	w.stepping.Lock()
	defer w.stepping.Unlock()
	id := w.state.id.Get()
	newer := w.lastContact()
	if !id.IsSuperseded() {
		return httpapi.Rejoined{}, httpapi.Problemf(httpapi.ErrConflict, "member %s has met no newer generation of its network, or rejoins it already; %s shows its state",
			id.Name, message.Run("status"))
	}
	if newer.generation != id.Newer.Generation || newer.at.Before(asked) {
		return httpapi.Rejoined{}, httpapi.Problemf(httpapi.ErrNoLeader, "no member of the newer generation responds, so nothing was changed; %s", w.remedyUnreachable(id))
	}
	out, err := w.prepareLocked(ctx, newer, dryRun)
	if err != nil || dryRun {
		return out, err
	}
	// The generation comes last. Before that, a restarted member is still superseded.
	if err := w.cfg.Member.ForgetIndex(); err != nil {
		return httpapi.Rejoined{}, err
	}
	if err := datadir.RemoveRaft(w.cfg.DataDir); err != nil {
		return httpapi.Rejoined{}, fmt.Errorf("remove the raft log: %w", err)
	}
	if err := w.state.beginRejoin(newer.generation); err != nil {
		return httpapi.Rejoined{}, err
	}
	w.own = nil
	for _, change := range out.Dropped {
		w.cfg.Logger.Warn("a change of the older generation is dropped", "change", change)
	}
	return out, nil
}

// firstFormerMembers limits formerMembers to the size of one survey.
func (w *Watcher) firstFormerMembers() []Peer { return new(survey).next(w.formerMembers()) }

// prepareLocked checks that the member may rejoin, passes its revocations on, and compares the tables. The caller must
// hold w.stepping.
func (w *Watcher) prepareLocked(ctx context.Context, newer contact, dryRun bool) (httpapi.Rejoined, error) {
	own, err := w.readOwnLocked()
	if err != nil {
		return httpapi.Rejoined{}, err
	}
	failed := func(err error) (httpapi.Rejoined, error) {
		return httpapi.Rejoined{}, httpapi.Problemf(httpapi.ErrNoLeader, "member %s of the newer generation: %v; nothing was changed", newer.Name, err)
	}
	c, err := w.cfg.Client(newer.HTTP)
	if err != nil {
		return failed(err)
	}
	successor, err := w.findSuccessor(ctx, c)
	if err != nil {
		return failed(err)
	}
	id := w.state.id.Get()
	if successor != "" {
		return httpapi.Rejoined{}, httpapi.Problemf(httpapi.ErrConflict, "the member at %s has replaced member %s; %s", successor, id.Name, remedyReplaced())
	}
	if !dryRun {
		if err := w.carryLocked(ctx, c, newer.generation); err != nil {
			return failed(err)
		}
	}
	var snapshot bytes.Buffer
	if err := c.SaveSnapshot(ctx, &snapshot); err != nil {
		return failed(err)
	}
	current, _, err := fsm.ReadSnapshot(&snapshot)
	if err != nil {
		return failed(err)
	}
	out := httpapi.Rejoined{Name: id.Name, Member: newer.Name, Revoked: revokedNames(*own), Dropped: []string{}, DryRun: dryRun}
	for _, change := range droppedChanges(*own, current, id.NodeID, time.Now()) {
		out.Dropped = append(out.Dropped, w.cfg.Render(change))
	}
	return out, nil
}
