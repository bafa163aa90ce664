package node

import (
	"net"
	"net/http"
	"sync"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
)

// mostSenders limits how many senders are remembered.
const mostSenders = 4096

// senders maps node ids to the IP addresses from which they have sent files since this node started.
// It is the only record of the address of a sender that is not a member. The zero value is ready to
// use. Safe for concurrent use.
type senders struct {
	mu sync.RWMutex
	at map[string]string
}

// noting wraps allow and records the address of each authorized sender.
func (s *senders) noting(allow httpapi.Authorize) httpapi.Authorize {
	return func(r *http.Request, right httpapi.Right, cluster string) error {
		err := allow.Check(r, right, cluster)
		if id := transfer.SenderOf(r.Header); err == nil && id != "" {
			s.note(id, r.RemoteAddr)
		}
		return err
	}
}

func (s *senders) note(id, address string) {
	host, _, err := net.SplitHostPort(address)
	if err != nil || s.of(id) == host { // the common case: the address is unchanged
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.at == nil {
		s.at = map[string]string{}
	}
	if _, known := s.at[id]; known || len(s.at) < mostSenders {
		s.at[id] = host
	}
}

// of returns the address of a node, or "" if none is recorded.
func (s *senders) of(id string) string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.at[id]
}
