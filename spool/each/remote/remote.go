package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/each"
)

const (
	// ConnectTimeout limits a TCP connect, and also the handshake that follows it.
	ConnectTimeout = 30 * time.Second
	// stallTimeout is how long a connection may carry no data in either direction. It leaves a server
	// time to sync or assemble a large file.
	stallTimeout = 5 * time.Minute
)

// Dial opens a connection that fails after five minutes without traffic.
func Dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: ConnectTimeout}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return watchedConn{conn}, nil
}

// watchedConn extends the deadline of both directions whenever one of them is used. A pending read of
// the response therefore survives a long upload.
type watchedConn struct{ net.Conn }

func (c watchedConn) Read(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(stallTimeout)) // fails only if the read fails too
	return c.Conn.Read(p)
}

func (c watchedConn) Write(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(stallTimeout)) // fails only if the write fails too
	return c.Conn.Write(p)
}

// Unreachable describes a network error. The text omits local ports and file names, so it stays the
// same while the problem lasts.
func Unreachable(server string, err error) *each.Failure {
	why := disk.RootCauseText(err)
	switch dns, isDNS := errors.AsType[*net.DNSError](err); {
	case isDNS:
		why = dns.Err
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		why = "the connection was closed"
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		why = "no response"
	}
	return &each.Failure{
		Cause: each.Unreachable, Reason: fmt.Sprintf("%s is unreachable (%s)", server, why),
		Remedy: "if this persists, check the address, the network and the server",
	}
}
