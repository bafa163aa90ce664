package notify

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// This file decides which member sends an event about the network. DESIGN.md explains the turns.

const (
	// turnDelay is how long a member waits for each member that precedes it. It exceeds the time between two members'
	// samples plus the timeout of a request to a webhook.
	turnDelay = 30 * time.Second
	// peerTimeout limits a request to another member.
	peerTimeout = 3 * time.Second
	// checksumDigits is the length of a webhook's checksum. Its URL is a secret, and a longer checksum would confirm a guess.
	checksumDigits = 4
)

// Peer is another member that this one can reach.
type Peer struct {
	Name     string
	Notified func(ctx context.Context, webhook string) (httpapi.Notified, error)
}

// Handlers returns the handler with which the other members read the journals.
func (n *Notifier) Handlers() admin.Handlers {
	return admin.Handlers{"GET /v1/internal/notified": func(w http.ResponseWriter, r *admin.Request) error {
		return admin.WriteLarge(w, r, n.notified(r.URL.Query().Get("webhook")))
	}}
}

func (n *Notifier) notified(webhook string) httpapi.Notified {
	for _, w := range n.webhooks() {
		if checksumOf(w.settings) == webhook {
			return w.journal.report()
		}
	}
	return httpapi.Notified{}
}

func checksumOf(hook config.Webhook) string { return digest(string(hook.URL))[:checksumDigits] }

// turn is this member's place among the members that have one webhook.
type turn struct {
	position int       // number of members that precede this one
	since    time.Time // when the wait for them began
}

// poll is the result of asking the other members about one webhook.
type poll struct {
	position        int
	isThrottled     bool            // a member that precedes this one waits for its rate limit
	alarmingAtPeers map[string]bool // by id
}

// takeTurn returns the due events about the network that this member must send now. It marks those as delivered that
// another member has sent.
func (w *webhook) takeTurn(ctx context.Context, now time.Time, st httpapi.Status, due []Event) (own []Event) {
	if len(due) == 0 {
		return nil
	}
	p := w.pollPeers(ctx, now, st.Leader)
	if p.position != w.turn.position || p.isThrottled {
		w.turn = turn{p.position, now}
	}
	wait := time.Duration(p.position) * turnDelay
	if st.Leader == "" { // the member may be starting, and may not have found the others yet
		wait += turnDelay
	}
	var settled []Event
	for _, e := range due {
		tracked := w.problems[e.ID]
		last := w.journal.last(e.ID)
		isRecovery := e.Status == StatusRecovered
		switch {
		case last == e.content():
			settled = append(settled, e)
		case isRecovery && last == "" && !tracked.known && p.position > 0: // only this member has seen the problem, and it has ended
			settled = append(settled, e)
		case isRecovery && p.alarmingAtPeers[e.ID]:
			tracked.entered = now
		case now.Sub(tracked.entered) >= wait && now.Sub(w.turn.since) >= wait:
			own = append(own, e)
		}
	}
	w.delivered(settled)
	return own
}

// pollPeers merges the journals of the other members into this one's. The leader precedes all members, and the others
// follow by name. A member that does not respond may have the webhook, so it keeps its place.
func (w *webhook) pollPeers(ctx context.Context, now time.Time, leader string) poll {
	var peers []Peer
	if w.n.cfg.Peers != nil {
		peers = w.n.cfg.Peers()
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	responses := make([]httpapi.Notified, len(peers))
	errs := make([]error, len(peers))
	var wg sync.WaitGroup
	for i, peer := range peers {
		wg.Go(func() { responses[i], errs[i] = peer.Notified(ctx, checksumOf(w.settings)) })
	}
	wg.Wait()

	p := poll{alarmingAtPeers: map[string]bool{}}
	self := w.n.cfg.Node
	for i, peer := range peers {
		if errs[i] == nil && !responses[i].HasWebhook {
			continue
		}
		w.journal.merge(responses[i].Sent, now)
		for _, id := range responses[i].Alarming {
			p.alarmingAtPeers[id] = true
		}
		if precedes := peer.Name == leader || httpapi.CompareNames(peer.Name, self) < 0; precedes && self != leader {
			p.position++
			p.isThrottled = p.isThrottled || responses[i].Throttled
		}
	}
	return p
}

// dueEvents returns the events that this member must send now, in the order of a message.
func (w *webhook) dueEvents(ctx context.Context, now time.Time, st httpapi.Status) []Event {
	ofNetwork := w.problems.due(func(e Event) bool { return e.isOfNetwork() })
	events := append(w.problems.due(func(e Event) bool { return !e.isOfNetwork() }), w.takeTurn(ctx, now, st, ofNetwork)...)
	slices.SortFunc(events, compareEvents)
	return events
}
