package site

import (
	"cmp"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// address is one way to reach a member. Its state has two independent parts: its role says why the site keeps it,
// and its result says whether it works now. Its exported fields are stored. The mutex of the Roster guards it.
type address struct {
	URL    string `json:"url"`
	Member string `json:"member,omitempty"` // the name in the response to the last successful test
	// Learned is set once a member has announced the address. Any other address ends with its entry in network.servers.
	Learned bool `json:"learned,omitempty"`
	// Verified is set once a test has succeeded.
	Verified bool `json:"verified,omitempty"`

	configured bool     // network.servers names it
	owners     []string // the members that announce it; several for a load balancer

	result result
	since  time.Time // of result
	tests  testSchedule
}

// role says why a site keeps an address. It follows from who names the address, and from whether a test has succeeded.
type role uint8

const (
	// roleConfigured is an address in network.servers. The site never forgets it.
	roleConfigured role = iota
	// roleUnproven is an announced address that has never passed a test. Only tests use it, so a wrong one affects
	// neither the site's status nor its backoff.
	roleUnproven
	// roleProven is an announced address that has passed a test.
	roleProven
	// roleFallback is a withdrawn address that has passed a test. It stays until another address works, so that a
	// mistake in site_addresses cannot cut the site off.
	roleFallback
	// roleObsolete is a withdrawn address that has never passed a test. The Roster forgets it before it releases its mutex.
	roleObsolete
)

// result is the outcome of the last connection to an address.
type result string

const (
	untested result = ""
	working  result = "working"
	failing  result = "failing"
)

func (a *address) role() role {
	isAnnounced := len(a.owners) > 0
	switch {
	case a.configured:
		return roleConfigured
	case isAnnounced && a.Verified:
		return roleProven
	case isAnnounced:
		return roleUnproven
	case a.Verified:
		return roleFallback
	}
	return roleObsolete
}

func (a *address) isUnproven() bool { return a.role() == roleUnproven }

// isWithdrawn reports whether neither the site's file nor a member names the address any longer.
func (a *address) isWithdrawn() bool { return a.role() == roleFallback || a.role() == roleObsolete }

// isOnlyAnnounced reports whether a member names the address, and the site's file does not.
func (a *address) isOnlyAnnounced() bool { return a.role() == roleUnproven || a.role() == roleProven }

// extendsServers reports whether the site may use the address in addition to network.servers.
func (a *address) extendsServers() bool { return a.role() == roleProven || a.role() == roleFallback }

// needsNoTest reports whether the address has passed a test and still works. It then gets only the daily test.
func (a *address) needsNoTest() bool { return a.Verified && a.result == working }

// isStable reports whether the address has been working for stableTime.
func (a *address) isStable() bool { return a.result == working && time.Since(a.since) >= stableTime }

// reaches returns the names of the members behind the address, as far as they are known.
func (a *address) reaches() []string {
	if a.Member == "" || len(a.owners) > 1 {
		return a.owners
	}
	return []string{a.Member}
}

// target is equal for the addresses that are known to lead to the same member.
func (a *address) target() string { return cmp.Or(strings.Join(a.reaches(), " "), a.URL) }

// testSchedule says when an address is tested. The zero value is due at once.
type testSchedule struct {
	last    time.Time // the end of the last test
	due     time.Time // of the next test, if one is needed
	backoff retry.Backoff
	// pollDelay is the longest delay of a poll that fails like the last test. It is 0 if that test has reached a member.
	pollDelay time.Duration
}

// restart makes the next test due at once, and starts the delays again.
func (s *testSchedule) restart() {
	s.due = time.Time{}
	s.backoff.Reset()
}

// dueWhileCutOff returns when the next test is due while no address works and n addresses need a test. The member may
// be moving to this address, so all tests together keep the pace of the failing polls.
func (s *testSchedule) dueWhileCutOff(n int) time.Time {
	if soon := s.last.Add(s.pollDelay * time.Duration(n)); s.pollDelay > 0 && soon.Before(s.due) {
		return soon
	}
	return s.due
}
