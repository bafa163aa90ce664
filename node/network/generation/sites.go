package generation

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	// claimGrace is how long a member may lag behind a site.
	claimGrace = 30 * time.Second
	// claimLifetime exceeds the longest delay of a site that rejects its server.
	claimLifetime = 20 * time.Minute
	// maxClaims limits the records. A few sites prove the point.
	maxClaims = 5
)

// Claim is a site's statement of the index of its table.
type Claim struct {
	Site  string // name
	Token string // id; empty in a network without a network key
	Index uint64
}

// SiteClaims records the sites that have a newer table than a member. That reveals a generation whose members this member
// has not met. It only causes a report, because a stolen device could otherwise stop the network.
//
// The zero value is empty. Safe for concurrent use.
type SiteClaims struct {
	mu     sync.Mutex
	bySite map[string]claimed
}

type claimed struct {
	Claim
	first, last time.Time
}

// Record records a poll of a site at a member that has the given table.
func (s *SiteClaims) Record(c Claim, table fsm.Table) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expireLocked(table)
	known, isKnown := s.bySite[c.Site]
	switch {
	case c.Index <= table.Index:
		delete(s.bySite, c.Site)
	case isKnown || len(s.bySite) < maxClaims:
		if s.bySite == nil {
			s.bySite = map[string]claimed{}
		}
		s.bySite[c.Site] = claimed{c, cmp.Or(known.first, time.Now()), time.Now()}
	}
}

func (s *SiteClaims) expireLocked(table fsm.Table) {
	maps.DeleteFunc(s.bySite, func(_ string, c claimed) bool {
		return c.Index <= table.Index || table.IsRevoked(c.Token) || time.Since(c.last) > claimLifetime
	})
}

// Condition is stuck if sites have had a newer table than the given table for a while. The table must come from a leader.
// dataDir is the member's data directory.
func (s *SiteClaims) Condition(table fsm.Table, dataDir string) spool.Condition {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expireLocked(table)
	var names []string
	for _, c := range s.bySite {
		if time.Since(c.first) >= claimGrace {
			names = append(names, c.Site)
		}
	}
	if len(names) == 0 {
		return spool.Condition{}
	}
	slices.Sort(names)
	return spool.Stuck(spool.CodeSuperseded, fmt.Sprintf("sites reject this member, because they have the table of a newer generation of the network: %s", strings.Join(names, ", ")),
		message.Format("if a member was restored or recovered, start it, and add its gossip address to network.join if that has changed. "+
			"If no such member is left, check the clock of %s, stop it, run %s, and start it again",
			message.ThisNode(), message.Run("recover").With("--data-dir", message.Path(dataDir)).With("--yes").With("--force")))
}
