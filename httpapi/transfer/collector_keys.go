package transfer

import (
	"net/http"

	"github.com/bucket-relay/bucket-relay/spool"
)

// keySpace converts the idempotency keys of one request to those that the inbox records. Every idempotency
// key must pass through it, so that no sender reaches the files of another.
type keySpace struct {
	scope    string
	isQuery  bool
	sender   spool.Sender
	outboxID func(spool.SpoolID, spool.Sender, bool) (spool.SpoolID, error) // may be nil
}

// keySpaceOf returns the key space of an authorized request.
func (c *Collector) keySpaceOf(r *http.Request) keySpace {
	s := keySpace{outboxID: c.cfg.OutboxID}
	if c.cfg.KeyScope != nil {
		s.scope = c.cfg.KeyScope(r)
	}
	if c.cfg.Identify != nil {
		s.sender = c.cfg.Identify(r)
	}
	return s
}

// forQuery returns a key space that binds no outbox id. A binding is permanent, so only a request that
// stores something may create it.
func (s keySpace) forQuery() keySpace {
	s.isQuery = true
	return s
}

func (s keySpace) hasAliases() bool {
	return s.outboxID != nil && s.sender.Proof != spool.ProofUnavailable
}

// outbox returns an outbox id as the inbox knows it.
func (s keySpace) outbox(stated spool.SpoolID) (spool.SpoolID, error) {
	if !s.hasAliases() {
		return stated, nil
	}
	return s.outboxID(stated, s.sender, !s.isQuery)
}

// scoped returns an idempotency key as the inbox knows it.
func (s keySpace) scoped(key string) (string, error) {
	if !s.hasAliases() {
		return spool.ScopedKey(s.scope, key), nil
	}
	if id, err := spool.ParseID(key); err == nil {
		stated := id.Spool
		id.Spool, err = s.outbox(stated)
		if err != nil {
			return "", err
		}
		if id.Spool != stated {
			key = id.String()
		}
	}
	return spool.ScopedKey(s.scope, key), nil
}
