package dial

import "time"

// On a slow link, TCP keeps many seconds of data in the link's buffer. Every other connection waits
// behind that data. When the buffer overflows, the data behind each lost packet is useless if the
// connection breaks. A Conn therefore holds back what the link cannot deliver soon.

const (
	// maxQueueTime is how long the data of a connection may wait for the link.
	maxQueueTime = time.Second
	// maxInFlight is the size in bytes from which the limit is left to TCP.
	maxInFlight = 128 << 10
	// minSegments lets TCP detect a lost packet without a timeout.
	minSegments = 4
	// initialSegments is TCP's initial congestion window (RFC 6928). It is the minimum until packets have to wait.
	initialSegments = 10
	// noticeableQueue is the queueing delay from which a low rate is the link's, and not the sender's.
	noticeableQueue = 150 * time.Millisecond
	// startGain multiplies the limit until then, so that it does not slow down TCP's start.
	startGain = 3
	// maxUnheld is the size in bytes up to which a write never waits. Closing a TLS connection must
	// not wait for the link.
	maxUnheld = 256
	// recordOverhead covers the header and the tag of a TLS record.
	recordOverhead = 32
)

// inFlightLimit returns how many bytes may be on their way: what the link delivers in a round trip plus
// maxQueueTime. 0 means no limit. While the link has unused capacity, the rate and the limit
// grow with every round trip. queued reports that packets of the connection have had to wait.
func (s socketState) inFlightLimit(queued bool) int {
	limit := float64(s.rate) * (s.least + maxQueueTime).Seconds()
	segments := minSegments
	if !queued {
		limit = startGain * limit
		segments = initialSegments
	}
	if limit >= maxInFlight {
		return 0
	}
	return max(int(limit), segments*s.segment)
}

// limitLocked samples the socket and returns the in-flight limit, or 0 if there is none. Only a connection with
// a stall timeout has a limit, because nothing else would end the wait for it.
func (c *Conn) limitLocked() int {
	if c.near || !c.observed || c.stall == 0 || c.failure != nil {
		return 0
	}
	c.sampleLocked()
	if c.state.segment == 0 {
		return 0
	}
	c.queued = c.queued || c.state.smoothed-c.state.least >= noticeableQueue
	return c.state.inFlightLimit(c.queued)
}

// writeWithinLimit writes p as the in-flight limit permits. The kernel cannot signal that, so it polls.
func (c *Conn) writeWithinLimit(p []byte) (sent int, err error) {
	if len(p) <= maxUnheld {
		return c.Conn.Write(p)
	}
	for sent < len(p) && err == nil {
		n, pause := c.admit(len(p) - sent)
		if n == 0 {
			time.Sleep(pause)
			continue
		}
		n, err = c.Conn.Write(p[sent : sent+n])
		sent += n
	}
	return sent, err
}

// admit returns how many of the wanted bytes may be written now. If that is 0, the caller must ask again
// after the pause.
func (c *Conn) admit(wanted int) (n int, pause time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	limit := c.limitLocked()
	if limit == 0 {
		return wanted, 0
	}
	segment := c.state.segment
	room := max(0, limit-undelivered(c.socket, c.state)+segment/2) / segment * c.payloadLocked()
	return min(wanted, room), min(max(c.state.least/16, time.Millisecond), 100*time.Millisecond)
}

// payloadLocked returns how many written bytes fill a packet. A tunnel wraps each write in another record,
// which must not spill into a tiny packet. The kernel counts every packet as full when it estimates the rate,
// so tiny packets would raise the limit.
func (c *Conn) payloadLocked() int {
	if c.relay != nil {
		return max(c.state.segment-recordOverhead, 2*recordOverhead)
	}
	return c.state.segment
}
