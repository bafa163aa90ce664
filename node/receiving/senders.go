package receiving

import (
	"net"
	"net/http"
	"sync"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/spool"
)

// maxSenders limits how many senders are remembered.
const maxSenders = 4096

// senders maps node ids to the IP addresses from which they have sent files since this node started.
// It is the only record of the address of a sender that is not a member. The zero value is ready to
// use. Safe for concurrent use.
type senders struct {
	mu sync.RWMutex
	at map[string]string
}

// recording wraps a function that identifies the sender of an upload, so that it also records the sender's
// address. identify may be nil. In a network with a key, only a member may name a node.
func (s *senders) recording(identify func(*http.Request) spool.Sender) func(*http.Request) spool.Sender {
	return func(r *http.Request) (from spool.Sender) {
		if identify != nil {
			from = identify(r)
		}
		id := from.Node
		if from.Proof == spool.ProofMember || from.Proof == spool.ProofUnavailable {
			id = transfer.SenderOf(r.Header)
		}
		if id != "" {
			s.record(id, r.RemoteAddr)
		}
		return from
	}
}

func (s *senders) record(id, address string) {
	host, _, err := net.SplitHostPort(address)
	if err != nil || s.of(id) == host { // the common case: the address is unchanged
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.at == nil {
		s.at = map[string]string{}
	}
	if _, known := s.at[id]; known || len(s.at) < maxSenders {
		s.at[id] = host
	}
}

// of returns the address of a node, or "" if none is recorded.
func (s *senders) of(id string) string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.at[id]
}

// SenderAddress returns the IP address from which a node has sent files since this node started, or "".
func (in *Inboxes) SenderAddress(nodeID string) string { return in.senders.of(nodeID) }

// senderNames decides under which name a consumer knows the sender of a file. Safe for concurrent use.
type senderNames struct {
	onMember func(id, name string) // may be nil
}

// of implements transfer.CollectorConfig.NameSender. What a sender states counts only if it has the
// network key, whose holder can act as any node, or if the network has no key.
func (s *senderNames) of(from spool.Sender, statedName, statedID string) string {
	switch {
	case from.Proof == spool.ProofToken && fsm.CheckIdent(from.Name) == nil:
		return from.Name
	case from.Proof == spool.ProofToken && fsm.CheckIdent(from.Token) == nil:
		return spool.TokenSenderPrefix + from.Token
	case from.Proof != spool.ProofMember && from.Proof != spool.ProofUnavailable:
		return spool.UnknownSender
	case statedName != "":
		if from.Proof == spool.ProofMember && s.onMember != nil {
			s.onMember(statedID, statedName)
		}
		return statedName
	case statedID == "":
		return spool.UnknownSender
	}
	return spool.NodeSenderPrefix + statedID
}
