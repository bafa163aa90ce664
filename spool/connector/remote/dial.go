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

// IsNetworkError reports whether err means that a connection could not be opened, broke or timed out.
func IsNetworkError(err error) bool {
	_, isSocket := errors.AsType[*net.OpError](err)
	_, isDNS := errors.AsType[*net.DNSError](err)
	timeout, ok := errors.AsType[net.Error](err)
	isBroken := isSocket && !isTLSAlert(err)
	isClosed := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed)
	if isBroken || isClosed || isDNS {
		return true
	}
	isTimeout := ok && timeout.Timeout()
	isPastDeadline := errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded)
	return isTimeout || isPastDeadline || errors.Is(err, context.Canceled)
}

// isTLSAlert reports whether err is a TLS alert, which package tls wraps in a net.OpError.
func isTLSAlert(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && (op.Op == "remote error" || op.Op == "local error")
}

// Describe describes an error that the destination does not recognize. Only a network error makes the
// server unreachable. Any other error needs an operator.
func Describe(server string, err error) *Failure {
	if IsNetworkError(err) {
		return DescribeNetworkError(server, err)
	}
	return &Failure{
		Cause:  Unexpected,
		Reason: fmt.Sprintf("unexpected error from %s: %.300s", server, disk.RootCauseText(err)),
		Remedy: "check that the URL names the right server and protocol, and ask the server's operator to check its log",
	}
}

// DescribeNetworkError describes a network error. The text omits local ports and file names, so it stays the
// same while the problem lasts.
func DescribeNetworkError(server string, err error) *Failure {
	why := disk.RootCauseText(err)
	switch dns, isDNS := errors.AsType[*net.DNSError](err); {
	case isDNS:
		why = dns.Err
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		why = "the connection was closed"
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		why = "no response"
	}
	return &Failure{
		Cause:  Unreachable,
		Reason: fmt.Sprintf("%s is unreachable (%s)", server, why),
		Remedy: "if this persists, check the address, the network and the server",
	}
}

// Watch makes a connection that Dial has not opened fail after five minutes without traffic.
func Watch(conn net.Conn) net.Conn { return watchedConn{conn} }
