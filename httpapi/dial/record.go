package dial

import (
	"net"
	"time"
)

// A TLS record is useless until it is complete, so a broken connection loses the last one. A full record
// of 16 KiB takes 8 s at 16 kbit/s. Records are therefore shorter on a slow link.

const (
	// recordOverhead covers the header and the tag of a TLS record.
	recordOverhead = 32
	// minRecordSegments is the size of the shortest record in packets. At 16 kbit/s they take 1.5 s.
	minRecordSegments = 2
	// slowBeyond is the round trip behind an intermediary from which the link there may be slow. Links of
	// less than 64 kbit/s, such as GPRS and satellite phones, have longer round trips.
	slowBeyond = 200 * time.Millisecond
	// typicalSegment is the payload of a packet in bytes on a link that the socket does not show.
	typicalSegment = 1448
)

// RecordSize returns the most bytes that a caller should put into a unit that is useless until it is
// complete, such as a TLS record. That is about a second of a slow link, and fills whole packets. The
// result is 0 if the link is fast or unknown.
func (c *Conn) RecordSize() int {
	if c == nil {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.relay != nil && c.relay.Beyond >= slowBeyond: // the rate behind the intermediary is unknown
		return minRecordSegments*(typicalSegment-recordOverhead) - recordOverhead
	case c.windowLocked() == 0:
		return 0
	}
	return max(minRecordSegments, int(c.state.rate)/c.state.segment)*c.payloadLocked() - recordOverhead
}

// payloadLocked returns how many written bytes fill a packet. A tunnel wraps each write in another record,
// which must not spill into a tiny packet. The kernel counts every packet as full when it estimates the rate,
// so tiny packets would enlarge the window.
func (c *Conn) payloadLocked() int {
	if c.relay != nil {
		return max(c.state.segment-recordOverhead, 2*recordOverhead)
	}
	return c.state.segment
}

// RecordConn is a TLS connection whose records have at most [Conn.RecordSize] bytes.
type RecordConn struct {
	net.Conn
	timing *Conn
}

// LimitRecords wraps a TLS connection, which sends each write in its own records. See [Of].
func LimitRecords(conn net.Conn) *RecordConn { return &RecordConn{conn, Of(conn)} }

// Write implements [net.Conn].
func (c *RecordConn) Write(p []byte) (sent int, err error) {
	for sent < len(p) && err == nil {
		record := p[sent:]
		if size := c.timing.RecordSize(); size > 0 {
			record = record[:min(size, len(record))]
		}
		var n int
		n, err = c.Conn.Write(record)
		sent += n
	}
	return sent, err
}

// NetConn returns the wrapped connection.
func (c *RecordConn) NetConn() net.Conn { return c.Conn }
