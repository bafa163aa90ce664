package dial

import (
	"net"
	"net/netip"
	"runtime"
	"time"
)

// socketState is the kernel's view of a TCP connection.
type socketState struct {
	least     time.Duration // minimum round trip; 0 if there is no sample yet
	smoothed  time.Duration // current round trip, including queueing delay
	variation time.Duration // mean deviation of the round trip
	rate      int64         // recent delivery rate in bytes per second
	delivered uint64        // changes whenever the peer acknowledges new data, also selectively
	sinceAck  time.Duration // time since the last acknowledgement
	segment   int           // payload of a full packet in bytes
	sacked    int           // packets that have arrived behind a lost one
	pending   bool          // the socket buffer holds unsent or unacknowledged data
}

// retransmitTimeout returns about how long TCP waits before it resends a packet (RFC 6298).
func (s socketState) retransmitTimeout() time.Duration { return s.smoothed + 4*s.variation }

// Progress is the state of a connection, as a [Stack] other than the kernel's reports it.
type Progress struct {
	RoundTrip    time.Duration // must be positive
	Acknowledged uint64        // bytes that the peer has acknowledged
	SinceAck     time.Duration // time since the last acknowledgement
	Pending      bool          // written data is not acknowledged yet
}

// Reporter is a [Socket] that reports its own state. ok is false after Close.
type Reporter interface {
	Progress() (p Progress, ok bool)
}

// readSocket returns the state of a TCP connection. ok is false if the state is not available.
func readSocket(conn net.Conn) (_ socketState, ok bool) {
	reporter, reports := conn.(Reporter)
	if !reports {
		return readKernel(conn)
	}
	p, ok := reporter.Progress()
	return socketState{
		least:     p.RoundTrip,
		smoothed:  p.RoundTrip,
		variation: p.RoundTrip / 2,
		delivered: p.Acknowledged,
		sinceAck:  p.SinceAck,
		pending:   p.Pending,
	}, ok
}

// canResumeWrite reports whether a write that has timed out returns the exact number of bytes that it has sent. Windows
// cancels the operation, and may have sent more (Go issue 24727). Another write could then repeat those bytes.
func canResumeWrite(conn net.Conn) bool {
	_, isSocket := conn.(*net.TCPConn)
	return !isSocket || runtime.GOOS != "windows"
}

// peerOf returns the remote address of a TCP connection, or the zero value for other connections.
func peerOf(conn net.Conn) netip.AddrPort {
	tcp, _ := conn.RemoteAddr().(*net.TCPAddr)
	return netip.AddrPortFrom(tcp.AddrPort().Addr().Unmap(), tcp.AddrPort().Port())
}

// Unwrap returns the first connection of type T in a chain of wrappers. Each wrapper must have the
// method NetConn, as [crypto/tls.Conn] does.
func Unwrap[T net.Conn](conn net.Conn) (found T, ok bool) {
	for {
		if found, ok = conn.(T); ok {
			return found, true
		}
		wrapper, ok := conn.(interface{ NetConn() net.Conn })
		if !ok {
			return found, false
		}
		conn = wrapper.NetConn()
	}
}
