package sftp

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"unicode"

	"github.com/pkg/sftp"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// localError marks an error of the local disk, which would otherwise look like one of the server.
type localError struct{ error }

// requestError says what the server was asked to do.
type requestError struct {
	action string // completes "permission to …"
	advice string // an additional remedy, or ""
	err    error
}

func (e *requestError) Error() string { return e.action + ": " + e.err.Error() }

func (e *requestError) Unwrap() error { return e.err }

// during adds the action to an error response that has none yet. It returns other errors unchanged.
func during(action string, err error) error {
	if _, has := errors.AsType[*requestError](err); has || !isResponse(err) {
		return err
	}
	return &requestError{action: action, err: err}
}

// isResponse reports whether the server has responded with an error. After any other error it is
// unknown whether the server has carried out the request.
func isResponse(err error) bool {
	_, isStatus := errors.AsType[*sftp.StatusError](err)
	return isStatus || errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission)
}

func hasStatus(err, code error) bool {
	status, ok := errors.AsType[*sftp.StatusError](err)
	return ok && errors.Is(status.FxCode(), code)
}

// statusText returns the server's words for an error response.
func statusText(err error) string {
	if status, ok := errors.AsType[*sftp.StatusError](err); ok {
		return printable(strings.TrimPrefix(status.Error(), "sftp: "))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return "no such file or directory"
	}
	return "permission denied"
}

// maxServerTextRunes limits the text of a server that a message repeats.
const maxServerTextRunes = 300

// printable turns text from the server into one short line without control characters.
func printable(text string) string {
	words := strings.FieldsFunc(strings.ToValidUTF8(text, " "), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	return fmt.Sprintf("%.*s", maxServerTextRunes, strings.Join(words, " "))
}

// badName returns a Failure if err means that the server cannot have a file of this name. OpenSSH
// reports EINVAL and ENAMETOOLONG as a bad message.
func badName(err error) error {
	if !hasStatus(err, sftp.ErrSSHFxBadMessage) {
		return nil
	}
	return &remote.Failure{Cause: remote.Rejected, Reason: "the server does not accept the name", Remedy: "send the file again with a shorter or simpler name"}
}

// failure turns an error of a request into a remote.Failure, and marks a connection that is no longer
// usable. It passes nil, a localError and a Failure through.
func (s *Server) failure(c *conn, err error) error {
	if _, isLocal := errors.AsType[localError](err); isLocal || err == nil || remote.CauseOf(err) != "" {
		return err
	}
	if !isResponse(err) {
		c.isBroken = true
		return s.sessionFailure(c, err)
	}
	request, ok := errors.AsType[*requestError](err)
	if !ok {
		request = &requestError{action: "store files in " + s.dir}
	}
	f := &remote.Failure{MayConcernFile: true, Reason: fmt.Sprintf("%s cannot %s (%s)", s.address, request.action, statusText(err))}
	switch {
	case errors.Is(err, fs.ErrPermission):
		f.Cause = remote.Denied
		f.Reason = fmt.Sprintf("%s denies user %s permission to %s", s.address, s.user, request.action)
		f.Remedy = "ask the server's operator which names, sizes and requests that user is allowed"
	case errors.Is(err, fs.ErrNotExist):
		f.Cause = remote.Missing
		f.Remedy = "create the directory, or correct the URL"
	case hasStatus(err, sftp.ErrSSHFxOpUnsupported):
		f.Cause = remote.Unsupported
		f.Remedy = "try --in-place together with --overwrite, which needs the fewest features"
	default:
		if full := s.checkSpace(c); full != nil {
			return full
		}
		f.Cause = remote.ServerError
		f.Remedy = "if this persists, ask the server's operator to check the free space, the quota, the size limit and the log"
	}
	if request.advice != "" {
		f.Remedy = request.advice + "; otherwise " + f.Remedy
	}
	return f
}

// sessionFailure describes a request that got no valid response.
func (s *Server) sessionFailure(c *conn, err error) error {
	if c.watchdog.hasFired.Load() {
		return &remote.Failure{
			Cause:  remote.Unreachable,
			Reason: fmt.Sprintf("%s is unreachable (its SFTP session has not responded for %s)", s.address, c.watchdog.timeout),
			Remedy: "if this persists, ask the server's operator to check the SFTP process and its storage",
		}
	}
	if errors.Is(err, sftp.ErrSSHFxConnectionLost) {
		err = io.EOF
	}
	if !remote.IsNetworkError(err) {
		return remote.Describe(s.address, err)
	}
	if !c.isAlive() {
		if farewell, ok := c.farewell(); ok {
			return s.disconnected(farewell)
		}
		return remote.DescribeNetworkError(s.address, err)
	}
	return &remote.Failure{
		Cause:          remote.ServerError,
		MayConcernFile: true,
		Reason:         s.address + " has ended the SFTP session during a request, although the connection works",
		Remedy:         "if this persists, ask the server's operator to check the log and the account's limit on file sizes",
	}
}

// disconnect is the message with which a server ends a connection (RFC 4253, section 11.1).
type disconnect struct{ code, text string }

// tooManyConnections is the code SSH_DISCONNECT_TOO_MANY_CONNECTIONS.
const tooManyConnections = "12"

// parseDisconnect finds a disconnect in the text of an error, because package ssh does not export its type.
func parseDisconnect(err error) (d disconnect, ok bool) {
	_, rest, ok := strings.Cut(fmt.Sprint(err), "ssh: disconnect, reason ")
	code, text, _ := strings.Cut(rest, ": ")
	return disconnect{code, printable(text)}, ok
}

func (s *Server) disconnected(d disconnect) *remote.Failure {
	return &remote.Failure{
		Cause:  remote.ServerError,
		Reason: fmt.Sprintf("%s ends the connection with the message %s", s.address, d.text),
		Remedy: "if this persists, ask the server's operator to check the account's limits and the log",
	}
}

// nearlyFullBytes is the free space below which a failure is attributed to a full disk.
const nearlyFullBytes = 1 << 20

// checkSpace returns a Failure if the server reports a full disk. SFTP has no status for that.
func (s *Server) checkSpace(c *conn) error {
	space, err := c.StatVFS(s.dir)
	if err != nil || space.Blocks == 0 {
		return nil
	}
	hasFreeBytes := space.Bavail*space.Frsize >= nearlyFullBytes
	hasFreeInodes := space.Files == 0 || space.Favail > 0
	if hasFreeBytes && hasFreeInodes {
		return nil
	}
	return &remote.Failure{Cause: remote.Full, Reason: fmt.Sprintf("the disk of %s on %s is full", s.dir, s.address), Remedy: "ask the server's operator to free up space"}
}
