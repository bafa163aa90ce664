package wire

import (
	"log/slog"
	"sync"
	"time"
)

// Contact summarizes another node's responses to this node. The zero value describes a node that
// has never responded to this process.
type Contact struct {
	Last           time.Time // time of the last response of any kind
	Index          uint64    // index of the last log entry that the node acknowledged
	AcknowledgedAt time.Time // time of the last acknowledgement, even of no new entries
	// Confirmed is the send time of the latest request for which the node accepted this node as its
	// leader.
	Confirmed time.Time
	Silent    bool // the last request to the node failed
}

// contacts has a Contact for each node that was ever in the configuration. Safe for
// concurrent use.
type contacts struct {
	log  *slog.Logger
	name func(id string) string // for the log
	mu   sync.Mutex
	byID map[string]*contact // by node id
}

type contact struct {
	Contact
	recovered chan struct{} // closed when a silent node responds again
	silence   silence
}

// silence describes a run of failed requests to a node.
type silence struct {
	since, tried time.Time // first failure while the node was alive, and latest failure
	err          error     // error of the latest failure
	warned       bool
}

const (
	// warnAfter is how long a live node may be silent before a warning is logged. It is longer than
	// a restart.
	warnAfter = 10 * time.Second
	// warnRecent is how recent the last failure must be for a warning. A node stops sending
	// requests when it becomes a follower, so an old failure does not show that the peer is still
	// unreachable.
	warnRecent = 5 * time.Second
)

func (c *contacts) ofLocked(id string) *contact {
	k := c.byID[id]
	if k == nil {
		k = &contact{}
		if c.byID == nil {
			c.byID = make(map[string]*contact)
		}
		c.byID[id] = k
	}
	return k
}

// of returns the Contact of a node.
func (c *contacts) of(id string) Contact {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ofLocked(id).Contact
}

// silent returns nil if a node is responsive. Otherwise it returns a channel that is closed when
// the node responds again.
func (c *contacts) silent(id string) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if k := c.ofLocked(id); k.Silent {
		return k.recovered
	}
	return nil
}

// record records the outcome of a request. Any response counts as contact.
func (c *contacts) record(id string, err error) {
	c.mu.Lock()
	k := c.ofLocked(id)
	now := time.Now()
	was := *k
	if err == nil {
		k.Last = now
		k.Silent = false
	} else if !k.Silent {
		k.Silent = true
		k.recovered = make(chan struct{})
		k.silence = silence{since: now}
	}
	if err != nil {
		k.silence.tried = now
		k.silence.err = err
	}
	c.mu.Unlock()
	if err == nil && was.Silent {
		close(was.recovered)
		if was.silence.warned {
			c.log.Info("node responds to raft requests again", "peer", c.name(id))
		}
	}
}

// acknowledged records that a follower has the log up to index. The index can decrease if the
// follower's log was truncated.
func (c *contacts) acknowledged(id string, index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := c.ofLocked(id)
	k.Index = index
	k.AcknowledgedAt = time.Now()
}

// confirmed records that a node accepted this node as its leader. sent is the time at which the
// accepted request was sent.
func (c *contacts) confirmed(id string, sent time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if k := c.ofLocked(id); sent.After(k.Confirmed) {
		k.Confirmed = sent
	}
}

// warn logs one warning for each live node that has been silent for warnAfter. It skips dead nodes,
// because package membership already logs those.
func (c *contacts) warn(alive func(id string) bool) {
	warned := map[string]error{}
	now := time.Now()
	c.mu.Lock()
	for id, k := range c.byID {
		s := &k.silence
		switch {
		case !k.Silent || s.warned:
		case !alive(id):
			s.since = now // restart the timer until the node is alive again
		case now.Sub(s.since) >= warnAfter && now.Sub(s.tried) < warnRecent:
			s.warned = true
			warned[id] = s.err
		}
	}
	c.mu.Unlock()
	for id, err := range warned {
		c.log.Warn("node is alive in gossip but does not respond to raft requests", "peer", c.name(id), "err", err,
			"remedy", "allow TCP connections from this node to the peer's raft port")
	}
}
