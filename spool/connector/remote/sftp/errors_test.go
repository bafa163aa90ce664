package sftp

import (
	"errors"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/pkg/sftp"
	"golang.org/x/crypto/ssh"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// endedConn is an SSH connection that has ended with an error, or that still works if the error is nil.
type endedConn struct {
	ssh.Conn
	err error
}

func (c endedConn) Wait() error { return c.err }

func (c endedConn) SendRequest(string, bool, []byte) (bool, []byte, error) { return false, nil, c.err }

func TestLostSessionIsANetworkProblemOnlyIfTheConnectionBroke(t *testing.T) {
	for _, c := range []struct {
		request, connection error
		cause               remote.Cause
		text                string
	}{
		{sftp.ErrSSHFxConnectionLost, io.EOF, remote.Unreachable, "the connection was closed"},
		{sftp.ErrSSHFxConnectionLost, nil, remote.ServerError, "has ended the SFTP session"},
		{io.EOF, errors.New(`ssh: disconnect, reason 11: "Session timeout"`), remote.ServerError, `"Session timeout"`},
		{errors.New("unimplemented packet type"), nil, remote.Unexpected, "unimplemented packet type"},
	} {
		tcp, _ := net.Pipe()
		lost := &conn{watchdog: &watchdog{}, tcp: tcp, ssh: &ssh.Client{Conn: endedConn{err: c.connection}}}
		if err := new(Server).failure(lost, c.request); remote.CauseOf(err) != c.cause || !strings.Contains(err.Error(), c.text) || !lost.isBroken {
			t.Errorf("%v, %v: got %q: %v", c.request, c.connection, remote.CauseOf(err), err)
		}
	}
}
