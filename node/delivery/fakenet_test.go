package delivery

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/node/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// fakeNet simulates all collectors. Like a real ledger, it remembers the published files by id.
type fakeNet struct {
	mu        sync.Mutex
	published map[string]map[string]string // collector → id → content
	offers    []offered
	respond   func(to string, o link.Offer, batch bool) error // injects failures; nil accepts every file
	legacy    map[string]bool                                 // Node.js collectors
	hang      map[string]bool                                 // collectors that block until the request is canceled
	delay     time.Duration                                   // duration of every request; set before the first request
	marks     map[string][]spool.Mark                         // by collector: the watermarks that were sent without a file
}

type offered struct {
	to, id, name string
	batch, dup   bool
	settled      []spool.Mark
}

// open is a link.Opener. The host of the endpoint names the collector.
func (f *fakeNet) open(to link.Endpoint) link.Link {
	return &fakeLink{net: f, id: strings.TrimSuffix(to.Address, ":1")}
}

// fakeLink leads to one collector of a fakeNet. Like a real link, it learns the collector's
// capabilities from the first receipt.
type fakeLink struct {
	net  *fakeNet
	id   string
	caps link.Capabilities // guarded by net.mu
}

func (l *fakeLink) Send(ctx context.Context, offers []link.Offer) []spool.Result {
	time.Sleep(l.net.delay)
	results := make([]spool.Result, len(offers))
	for i, o := range offers {
		r := &results[i]
		if r.Receipt, r.Err = l.net.receive(ctx, l.id, o, len(offers) > 1); r.Err == nil {
			l.net.mu.Lock()
			l.caps = link.Capabilities{Known: true, Legacy: r.Receipt.Original, Batches: !r.Receipt.Original}
			l.net.mu.Unlock()
		}
	}
	return results
}

// Probe fails if the collector hangs, or if a file would find it unreachable.
func (l *fakeLink) Probe(context.Context) error {
	f := l.net
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.hang[l.id] {
		return failWith(link.Refused, link.CodeUnreachable)
	}
	if f.respond == nil {
		return nil
	}
	if e, ok := errors.AsType[*link.Error](f.respond(l.id, link.Offer{}, false)); ok && e.Code == link.CodeUnreachable {
		return e
	}
	return nil
}

func (l *fakeLink) Settle(_ context.Context, _ spool.SpoolID, marks []spool.Mark) error {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	if l.caps.Receipts() {
		l.net.marks[l.id] = append(l.net.marks[l.id], marks...)
	}
	return nil
}

func (l *fakeLink) Capabilities() link.Capabilities {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	return l.caps
}

func (f *fakeNet) receive(ctx context.Context, id string, o link.Offer, batch bool) (spool.Receipt, error) {
	if f.hangs(id) {
		<-ctx.Done()
		return spool.Receipt{}, failWith(link.Unknown, link.CodeCanceled)
	}
	body, err := io.ReadAll(io.NewSectionReader(o.Body, 0, o.Size))
	if err != nil {
		return spool.Receipt{}, &link.Error{Outcome: link.Refused, Code: link.CodeSource, Err: err}
	}
	if sha256.Sum256(body) != *o.Digest {
		return spool.Receipt{}, &link.Error{Outcome: link.Transient, Status: 422, Code: link.CodeDigestMismatch}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.offers = append(f.offers, offered{id, o.Key, o.Name, batch, o.PossibleDuplicate, o.Settled})
	if f.respond != nil {
		if err := f.respond(id, o, batch); err != nil {
			return spool.Receipt{}, err
		}
	}
	if f.published[id] == nil {
		f.published[id] = map[string]string{}
	}
	f.published[id][o.Key] = o.Name + "=" + string(body)
	return spool.Receipt{ID: o.Key, Size: o.Size, Original: f.legacy[id]}, nil
}

func (f *fakeNet) hangs(id string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.hang[id]
}

// received returns a collector's files as sorted "name=content" strings.
func (f *fakeNet) received(collector string) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []string
	for _, c := range f.published[collector] {
		out = append(out, c)
	}
	slices.Sort(out)
	return out
}

func (f *fakeNet) offersTo(collector string) (out []offered) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, o := range f.offers {
		if o.to == collector {
			out = append(out, o)
		}
	}
	return out
}

func (f *fakeNet) setResponder(respond func(to string, o link.Offer, batch bool) error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.respond = respond
}

func failWith(o link.Outcome, code string) error {
	return &link.Error{Outcome: o, Code: code, Detail: "injected by the test"}
}

// gateNet is a fakeNet whose collector "a" responds only after gate is closed.
type gateNet struct {
	*fakeNet
	gate     chan struct{}
	canceled atomic.Int32 // requests that were canceled while they waited
}

func newGateNet(n *fakeNet) *gateNet { return &gateNet{fakeNet: n, gate: make(chan struct{})} }

func (g *gateNet) open(to link.Endpoint) link.Link {
	if to.Address != "a:1" {
		return g.fakeNet.open(to)
	}
	return gateLink{g.fakeNet.open(to), g}
}

type gateLink struct {
	link.Link
	net *gateNet
}

func (l gateLink) Send(ctx context.Context, offers []link.Offer) []spool.Result {
	select {
	case <-l.net.gate:
		return l.Link.Send(ctx, offers)
	case <-ctx.Done():
		l.net.canceled.Add(1)
		return slices.Repeat([]spool.Result{{Err: failWith(link.Unknown, link.CodeCanceled)}}, len(offers))
	}
}
