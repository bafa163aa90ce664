package transfer

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Not every collector accepts every legal name. An older collector rejects such a file
// permanently. The Node.js collector responds "success" and loses it. The sender therefore
// asks a collector what it supports before it offers a name that is at risk.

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
	case n.legacy && (isExtended(name) || len(legacyName(name)) > maxLegacyNameBytes):
		return &SendError{Outcome: Refused, Code: CodeLegacyName, Detail: "the Node.js collector cannot store a file under this name"}
	case isExtended(name) && !n.extended:
		return &SendError{Outcome: Refused, Code: CodeNoExtendedNames,
			Detail: "the collector runs an older version, which rejects direction marks and names of more than 200 bytes"}
	}
	return nil
}

// isExtended reports whether a name is legal but not accepted by every release.
func isExtended(name string) bool { return !spool.IsBasicName(name) && spool.CheckPath(name) == nil }

// legacyName returns the name under which the Node.js collector stores a file.
func legacyName(name string) string {
	if _, ok := plainTarget(name); ok {
		return name
	}
	return path.Base(escapeName(name))
}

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
	resp, body, err := s.ask(ctx, methodWho, peer, s.firstByte)
	if err != nil {
		return nameSupport{}, err
	}
	support = nameSupport{
		subdirectories: resp.Header.Get(headerSubdirectories) == formatBool(true),
		extended:       resp.Header.Get(headerExtendedNames) == formatBool(true),
		legacy:         isLegacyResponse(resp, body),
		expires:        now.Add(nameSupportTTL),
	}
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
