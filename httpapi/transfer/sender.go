package transfer

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// This file keeps the API that package link replaces, until its last caller has moved.

// Aliases of the types that callers now take from the packages link and spool.
type (
	Outcome   = link.Outcome
	SendError = link.Error
	Receipt   = spool.Receipt
	Result    = spool.Result
)

// Aliases of the constants of package link.
const (
	Refused              = link.Refused
	Passing              = link.Transient
	Unknown              = link.Unknown
	Permanent            = link.Permanent
	Settled              = link.Settled
	CodeUnreachable      = link.CodeUnreachable
	CodeCut              = link.CodeCut
	CodeNoAnswer         = link.CodeNoAnswer
	CodeStalled          = link.CodeStalled
	CodeCanceled         = link.CodeCanceled
	CodeSource           = link.CodeSource
	CodeBadReceipt       = link.CodeBadReceipt
	CodeRedirect         = link.CodeRedirect
	CodeBadOffer         = link.CodeBadOffer
	CodeNoBatch          = link.CodeNoBatch
	CodeSettled          = link.CodeSettled
	CodePlainOnly        = link.CodePlainOnly
	CodeTokenOver        = link.CodeTokenOver
	CodeNoSubdirectories = link.CodeNoSubdirectories
	CodeNoExtendedNames  = link.CodeNoExtendedNames
	CodeLegacyName       = link.CodeLegacyName
)

// Peer is the former [link.Endpoint].
type Peer struct{ Base, Network, Collector, Node string }

func (p Peer) endpoint() link.Endpoint {
	return link.Endpoint{Address: strings.TrimPrefix(p.Base, "http://"), Network: p.Network, Collector: p.Collector, Node: p.Node}
}

// Offer is the former [link.Offer].
type Offer struct {
	spool.Arrival
	Cluster           string
	PossibleDuplicate bool
	Settled           []spool.Mark
	Resume            bool
	Body              io.ReaderAt
	Unchanged         func() error
}

func (o Offer) convert() link.Offer {
	o.Arrival.PossibleDuplicate = o.PossibleDuplicate
	return link.Offer{Arrival: o.Arrival, Cluster: o.Cluster, Settled: o.Settled, Resume: o.Resume, Body: o.Body, Unchanged: o.Unchanged}
}

// Sender is the former [link.Link].
type Sender struct {
	client *Client
	names  nameSupportCache
}

// NewSender returns a sender without connecting.
func NewSender(nodeID string, maxConn int, access httpapi.Access) *Sender {
	return &Sender{client: NewClient(ClientConfig{NodeID: nodeID, MaxIdle: maxConn, Access: access})}
}

// Close closes idle connections.
func (s *Sender) Close() { s.client.Close() }

// Put delivers one file.
func (s *Sender) Put(ctx context.Context, peer Peer, o Offer) (Receipt, error) {
	if err := s.checkName(ctx, peer, o.Name); err != nil {
		return Receipt{}, err
	}
	if peer.Collector == "" && EscapingDiffers(o.Name) {
		id, err := s.client.Identify(ctx, peer.endpoint())
		if err != nil {
			return Receipt{}, err
		}
		if id.Legacy {
			return s.client.PutLegacy(ctx, peer.endpoint(), o.convert())
		}
	}
	return s.client.Put(ctx, peer.endpoint(), o.convert())
}

// PutBatch delivers several files.
func (s *Sender) PutBatch(ctx context.Context, peer Peer, offers []Offer) ([]Result, error) {
	if refusals := s.checkNames(ctx, peer, offers); refusals != nil {
		return s.putAccepted(ctx, peer, offers, refusals)
	}
	all := make([]link.Offer, len(offers))
	for i, o := range offers {
		all[i] = o.convert()
	}
	return s.client.PutBatch(ctx, peer.endpoint(), all)
}

// Reach probes a collector.
func (s *Sender) Reach(ctx context.Context, to Peer, stranger bool) error {
	if stranger {
		return s.client.Connect(ctx, to.endpoint())
	}
	return s.client.Ping(ctx, to.endpoint())
}

// Settle sends watermarks.
func (s *Sender) Settle(ctx context.Context, to Peer, outbox spool.SpoolID, marks []spool.Mark) error {
	return s.client.Settle(ctx, to.endpoint(), outbox, marks)
}

// nameSupport describes the names that one collector accepts.
type nameSupport struct {
	subdirectories bool
	extended       bool // names that are not basic; see spool.IsBasicName
	legacy         bool // the collector is the Node.js program
	expires        time.Time
}

const (
	// nameSupportTTL is how long a response is cached. A reload or an upgrade can change it.
	nameSupportTTL = 10 * time.Second
	// maxLegacyNameBytes is the longest name that the Node.js collector can store. It does
	// not decode percent-escapes, and it appends ".tmp" while it writes.
	maxLegacyNameBytes = spool.MaxNameBytes - len(".tmp")
)

// refusal returns a *SendError if the collector does not accept the name, and nil otherwise.
func (n nameSupport) refusal(name string) error {
	switch {
	case strings.Contains(name, "/") && !n.subdirectories:
		return &SendError{Outcome: Refused, Code: CodeNoSubdirectories, Detail: "the collector does not accept files in subdirectories"}
	case n.legacy && (isExtended(name) || len(LegacyName(name)) > maxLegacyNameBytes):
		return &SendError{Outcome: Refused, Code: CodeLegacyName, Detail: "the Node.js collector cannot store a file under this name"}
	case isExtended(name) && !n.extended:
		return &SendError{Outcome: Refused, Code: CodeNoExtendedNames,
			Detail: "the collector runs an older version, which rejects direction marks and names of more than 200 bytes"}
	}
	return nil
}

// isExtended reports whether a name is legal but not accepted by every release.
func isExtended(name string) bool { return !spool.IsBasicName(name) && spool.CheckPath(name) == nil }

// atRisk reports whether the peer might not accept the name.
func atRisk(peer Peer, name string) bool {
	return nameSupport{legacy: peer.Collector == ""}.refusal(name) != nil
}

// nameSupportCache holds the latest response of each collector.
type nameSupportCache struct {
	mu    sync.Mutex
	peers map[Peer]nameSupport // guarded by mu
}

// nameSupport returns the names that a peer accepts. An error is a *SendError.
func (s *Sender) nameSupport(ctx context.Context, peer Peer) (nameSupport, error) {
	s.names.mu.Lock()
	support, now := s.names.peers[peer], time.Now()
	s.names.mu.Unlock()
	if now.Before(support.expires) {
		return support, nil
	}
	id, err := s.client.Identify(ctx, peer.endpoint())
	if err != nil {
		return nameSupport{}, err
	}
	support = nameSupport{id.Subdirectories, id.ExtendedNames, id.Legacy, now.Add(nameSupportTTL)}
	s.names.mu.Lock()
	defer s.names.mu.Unlock()
	if s.names.peers == nil {
		s.names.peers = map[Peer]nameSupport{}
	}
	s.names.peers[peer] = support
	return support, nil
}

// checkName returns a *SendError if the name must not be offered to the peer.
func (s *Sender) checkName(ctx context.Context, peer Peer, name string) error {
	if !atRisk(peer, name) {
		return nil
	}
	support, err := s.nameSupport(ctx, peer)
	if err != nil {
		return err
	}
	return support.refusal(name)
}

// checkNames returns the result of checkName for each offer, or nil if all names may be
// offered. It sends at most one request.
func (s *Sender) checkNames(ctx context.Context, peer Peer, offers []Offer) []error {
	if !slices.ContainsFunc(offers, func(o Offer) bool { return atRisk(peer, o.Name) }) {
		return nil
	}
	support, err := s.nameSupport(ctx, peer)
	refusals := make([]error, len(offers))
	for i, o := range offers {
		switch {
		case !atRisk(peer, o.Name):
		case err != nil:
			refusals[i] = err
		default:
			refusals[i] = support.refusal(o.Name)
		}
	}
	if errors.Join(refusals...) == nil {
		return nil
	}
	return refusals
}

// putAccepted is PutBatch for the offers that have no refusal.
func (s *Sender) putAccepted(ctx context.Context, peer Peer, offers []Offer, refusals []error) ([]Result, error) {
	var accepted []Offer
	for i, o := range offers {
		if refusals[i] == nil {
			accepted = append(accepted, o)
		}
	}
	var sent []Result
	var err error
	if len(accepted) > 0 {
		sent, err = s.PutBatch(ctx, peer, accepted)
	}
	results := make([]Result, len(offers))
	for i := range offers {
		if results[i].Err = refusals[i]; refusals[i] == nil {
			results[i], sent = sent[0], sent[1:]
		}
	}
	return results, err
}
