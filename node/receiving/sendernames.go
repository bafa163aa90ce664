package receiving

import (
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
)

// The ages at which the list of node names is read again.
const (
	knownNameAge   = time.Minute
	unknownNameAge = time.Second // if the list lacks the wanted node
)

// senderNames decides under which name a consumer knows the sender of a file. Safe for concurrent use.
type senderNames struct {
	list     func() map[string]string // the names of the known nodes by id; may be nil
	onMember func(id, name string)    // may be nil

	mu     sync.Mutex // guards the fields below; held during list, which does no I/O
	byID   map[string]string
	listed time.Time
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
	if name := s.lookUp(statedID); name != statedID && fsm.CheckIdent(name) == nil {
		return name
	}
	return spool.NodeSenderPrefix + statedID
}

// lookUp returns the name of a node that does not state it, as versions up to 0.4.0 do not, or "".
func (s *senderNames) lookUp(id string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	name := s.byID[id]
	maxAge := knownNameAge
	if name == "" || name == id {
		maxAge = unknownNameAge
	}
	if s.list != nil && time.Since(s.listed) > maxAge {
		s.byID = s.list()
		s.listed = time.Now()
	}
	return s.byID[id]
}
