package generation

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

const (
	// surveySize limits the requests of one survey. The next survey continues with the other members.
	surveySize = 8
	// maxOlder limits the records of older members.
	maxOlder = 1000
)

// Older is a running member of an older generation.
type Older struct {
	Peer
	NodeID string
	Since  time.Time // of the first response

	seen time.Time
}

// Older returns the running members of older generations, sorted by name.
func (w *Watcher) Older() []Older {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.older, func(_ string, o Older) bool { return time.Since(o.seen) > contactLifetime })
	return slices.SortedFunc(maps.Values(w.older), func(a, b Older) int {
		return cmp.Or(httpapi.CompareNames(a.Name, b.Name), cmp.Compare(a.NodeID, b.NodeID))
	})
}

// survey remembers where the last survey has ended.
type survey struct{ last string }

// next returns the members to ask.
func (s *survey) next(all []Peer) []Peer {
	all = slices.DeleteFunc(all, func(p Peer) bool { return p.HTTP == "" })
	slices.SortStableFunc(all, func(a, b Peer) int { return cmp.Compare(a.HTTP, b.HTTP) })
	all = slices.CompactFunc(all, func(a, b Peer) bool { return a.HTTP == b.HTTP })
	if len(all) <= surveySize {
		return all
	}
	from := max(0, slices.IndexFunc(all, func(p Peer) bool { return p.HTTP > s.last }))
	chosen := slices.Concat(all[from:], all[:from])[:surveySize]
	s.last = chosen[surveySize-1].HTTP
	return chosen
}

// askAbsent exchanges notices with the members that gossip does not connect to this member.
func (w *Watcher) askAbsent(ctx context.Context) {
	peers := w.cfg.Member.Absent()
	for _, o := range w.Older() {
		peers = append(peers, o.Peer)
	}
	if w.state.id.Get().IsSuperseded() {
		peers = append(peers, w.formerMembers()...) // some may have rejoined
	}
	w.askAll(ctx, append(w.newerMembers(), w.survey.next(peers)...))
}

// newerMembers returns the known members of the generation that an outdated member must join.
func (w *Watcher) newerMembers() []Peer {
	id := w.state.id.Get()
	if !id.IsOutdated() {
		return nil
	}
	first := Peer{id.Newer.Member, id.Newer.HTTP}
	last := w.lastContact()
	if last.generation != id.Newer.Generation || last.HTTP == first.HTTP {
		return []Peer{first}
	}
	return []Peer{first, last.Peer}
}

func (w *Watcher) lastContact() contact {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.contact
}

func (w *Watcher) askAll(ctx context.Context, peers []Peer) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for i, p := range peers {
		if !slices.ContainsFunc(peers[:i], func(q Peer) bool { return q.HTTP == p.HTTP }) {
			wg.Go(func() { w.ask(ctx, p) })
		}
	}
	wg.Wait()
}

// ask exchanges notices with one member. A failure is normal, and package network reports the member as absent.
func (w *Watcher) ask(ctx context.Context, p Peer) {
	c, err := w.cfg.Client(p.HTTP)
	if err != nil {
		return
	}
	other, err := c.ExchangeGenerations(ctx, w.notice())
	if err != nil {
		return
	}
	other.HTTP = p.HTTP // this address is known to work
	w.receive(other)
	// Gossip dials only the members that it has seen since its start, and those in network.join.
	id := w.state.id.Get()
	isSuccessor := other.NetworkID == "" && strings.EqualFold(other.Name, p.Name)
	if other.NodeID != id.NodeID && (other.NetworkID == id.NetworkID || isSuccessor) {
		w.cfg.Member.Invite(other.Gossip)
	}
}

// Exchange receives the notice of another member, and returns this member's notice.
func (w *Watcher) Exchange(other httpapi.GenerationNotice) httpapi.GenerationNotice {
	w.receive(other)
	return w.notice()
}

func (w *Watcher) notice() httpapi.GenerationNotice {
	id := w.state.id.Get()
	p, _ := w.cfg.Member.Presence()
	out := httpapi.GenerationNotice{
		NodeID:     id.NodeID,
		Name:       id.Name,
		NetworkID:  id.NetworkID,
		Generation: id.NetworkGeneration,
		HasLog:     p.HasLog,
		HTTP:       p.HTTP,
		Gossip:     p.Gossip,
	}
	if id.IsSuperseded() {
		out.Newer = &httpapi.NewerGeneration{Generation: id.Newer.Generation, Member: id.Newer.Member, HTTP: id.Newer.HTTP}
	}
	return out
}

// receive acts on the notice of another member.
func (w *Watcher) receive(other httpapi.GenerationNotice) {
	id := w.state.id.Get()
	_, isOpen := w.cfg.Member.Presence()
	isStarting := !isOpen && !id.IsOutdated() // it does not know yet whether it has a log
	if isStarting || other.NetworkID == "" || other.NetworkID != id.NetworkID {
		return
	}
	met := datadir.Encounter{Generation: other.Generation, Member: other.Name, HTTP: other.HTTP}
	if other.Newer != nil {
		met = datadir.Encounter{Generation: other.Newer.Generation, Member: other.Newer.Member, HTTP: other.Newer.HTTP}
	}
	w.state.Meet(other.NetworkID, met)

	id = w.state.id.Get()
	peer := Peer{other.Name, other.HTTP}
	isOlder := other.Generation < id.NetworkGeneration && (other.HasLog || other.Newer != nil)
	w.recordOlder(Older{Peer: peer, NodeID: other.NodeID}, isOlder)
	isNewest := id.IsOutdated() && other.Generation == id.Newer.Generation && other.Newer == nil
	if isNewest && other.HasLog && other.HTTP != "" {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.contact = contact{peer, other.Generation, time.Now()}
	}
}

// recordOlder records whether a member that has just responded belongs to an older generation.
func (w *Watcher) recordOlder(o Older, isOlder bool) {
	self := w.state.id.Get().NodeID
	w.mu.Lock()
	defer w.mu.Unlock()
	known, isKnown := w.older[o.NodeID]
	switch {
	case !isOlder && o.NodeID != self: // this member's own response says nothing about the member that it has replaced
		delete(w.older, o.NodeID)
	case isOlder && (isKnown || len(w.older) < maxOlder):
		o.seen = time.Now()
		o.Since = cmp.Or(known.Since, o.seen)
		o.HTTP = cmp.Or(o.HTTP, known.HTTP)
		w.older[o.NodeID] = o
	}
}
