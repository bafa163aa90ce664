package dial

import (
	"math"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// readKernel returns the state of a TCP connection. ok is false if the connection is closed or the
// kernel reports too little, as Linux before 4.6 and some emulators do.
func readKernel(conn net.Conn) (s socketState, ok bool) {
	control(conn, func(fd int) {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		if ok = err == nil && info.Min_rtt != 0; !ok {
			return
		}
		s = socketState{
			smoothed:  time.Duration(info.Rtt) * time.Microsecond,
			variation: time.Duration(info.Rttvar) * time.Microsecond,
			rate:      int64(info.Delivery_rate),
			delivered: info.Bytes_acked + uint64(info.Sacked),
			sinceAck:  time.Duration(info.Last_ack_recv) * time.Millisecond,
			segment:   int(info.Snd_mss),
			sacked:    int(info.Sacked),
			pending:   info.Unacked > 0 || info.Notsent_bytes > 0,
		}
		if info.Min_rtt != math.MaxUint32 {
			s.least = time.Duration(info.Min_rtt) * time.Microsecond
		}
	})
	return s, ok
}

// undelivered returns how many written bytes are not known to have arrived, or 0 if the connection has
// ended. s is the connection's current state.
func undelivered(conn net.Conn, s socketState) (bytes int) {
	control(conn, func(fd int) {
		if n, err := unix.IoctlGetInt(fd, unix.SIOCOUTQ); err == nil && s.pending {
			bytes = max(0, n-s.sacked*s.segment)
		}
	})
	return bytes
}

// requestBBR asks for the congestion control BBR, which tolerates random loss and keeps the link's queue
// short. The connection works without it, so an error is ignored.
func requestBBR(conn net.Conn) {
	control(conn, func(fd int) { _ = unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "bbr") })
}

// control calls f with the descriptor of conn, if conn is an open TCP connection.
func control(conn net.Conn, f func(fd int)) {
	if tcp, ok := conn.(*net.TCPConn); ok {
		if raw, err := tcp.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { f(int(fd)) })
		}
	}
}
