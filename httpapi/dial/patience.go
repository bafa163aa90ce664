package dial

import "time"

const (
	// maxPatience limits how far a slow link lengthens a timeout.
	maxPatience = 2 * time.Minute
	// patientResends is the number of retransmission timeouts that covers a packet that is lost twice,
	// because TCP doubles its timeout each time.
	patientResends = 4
	// stallResends replaces it for unacknowledged data on an established connection. After two losses, a
	// new connection is as quick as the next retransmission, and it also cures a NAT rebinding.
	stallResends = 2
	// establishedAfter is the age from which a connection counts as established. A younger one has just
	// shown that the path works, unless it has already filled the link.
	establishedAfter = 15 * time.Second
	// steadyRoundTrips limits the retransmission timeout of an established connection, in round trips.
	steadyRoundTrips = 4
)

// patienceLocked returns how long a slow link may delay a response.
func (c *Conn) patienceLocked() time.Duration { return patientResends * c.resendLocked() }

// stallPatienceLocked returns how long a slow link may delay an acknowledgement.
func (c *Conn) stallPatienceLocked() time.Duration {
	established := c.queued || latest(c.busySince, c.progressAt).Sub(c.openedAt) >= establishedAfter
	if !c.observed || c.isFarBeyond() || !established {
		return c.patienceLocked()
	}
	// A growing queue inflates TCP's timeout, although acknowledgements still arrive steadily.
	steady := max(steadyRoundTrips*c.state.least, c.state.least+c.paths.queueDelay(), c.state.smoothed)
	return stallResends * min(c.resendLocked(), steady)
}

// resendLocked returns the retransmission timeout, or the round trip behind the queues of other connections
// if that is longer.
func (c *Conn) resendLocked() time.Duration {
	return max(c.state.retransmitTimeout(), c.state.least+c.paths.queueDelay())
}

// remainingLocked implements Remaining. On a slow link it waits for at least patience.
func (c *Conn) remainingLocked(timeout, patience time.Duration, start time.Time) time.Duration {
	if !c.near || c.state.smoothed >= congested {
		timeout = max(timeout+c.state.least, min(patience, maxPatience))
	}
	return max(timeout, c.relayedPatience()) - time.Since(latest(start, latest(c.progressAt, c.drainedAt)))
}
