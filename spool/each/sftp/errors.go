package sftp

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/pkg/sftp"
	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/bucket-relay/bucket-relay/spool/each"
	"github.com/bucket-relay/bucket-relay/spool/each/remote"
)

// localError marks an error of the local disk, which would otherwise look like one of the server.
type localError struct{ error }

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

// nearlyFullBytes is the free space below which a failure is attributed to a full disk.
const nearlyFullBytes = 1 << 20

// failure turns an error of a request into an each.Failure. It passes nil and a Failure through.
func (s *Server) failure(c *conn, err error) error {
	if local, ok := errors.AsType[localError](err); ok {
		return local.error
	}
	switch {
	case err == nil || each.CauseOf(err) != "":
		return err
	case !isResponse(err):
		return remote.Unreachable(s.address, err)
	case errors.Is(err, fs.ErrPermission):
		return &each.Failure{
			Cause: each.Denied, Reason: fmt.Sprintf("%s denies user %s access to %s", s.address, s.user, s.dir),
			Remedy: "ask the server's operator to let that user create, stat and rename files there",
		}
	case hasStatus(err, sftp.ErrSSHFxOpUnsupported):
		return &each.Failure{Cause: each.Unsupported, Reason: fmt.Sprintf("%s does not support a request: %.200v", s.address, err), Remedy: "try --in-place"}
	}
	if full := s.checkSpace(c); full != nil {
		return full
	}
	return &each.Failure{
		Cause: each.ServerError, Reason: fmt.Sprintf("%s cannot store files in %s: %.200v", s.address, s.dir, err),
		Remedy: "if this persists, ask the server's operator to check the free space, the quota and the log",
	}
}

// checkSpace returns a Failure if the server reports a full disk. SFTP has no status for that.
func (s *Server) checkSpace(c *conn) error {
	space, err := c.StatVFS(s.dir)
	if err != nil || space.Blocks == 0 || space.Bavail*space.Frsize >= nearlyFullBytes && (space.Files == 0 || space.Favail > 0) {
		return nil
	}
	return &each.Failure{Cause: each.Full, Reason: fmt.Sprintf("the disk of %s on %s is full", s.dir, s.address), Remedy: "ask the server's operator to free up space"}
}

// refusedPrompt is how package ssh reports that the server has rejected a keyboard-interactive login
// without a prompt. OpenSSH does that if it runs without PAM.
const refusedPrompt = "unexpected message type 51 (expected 60)"

// loginFailure describes a failed handshake. The libraries have no error values for a rejected login
// or a missing subsystem.
func (s *Server) loginFailure(err error) error {
	if f, ok := errors.AsType[*each.Failure](err); ok {
		return f
	}
	_, noAlgorithm := errors.AsType[*ssh.AlgorithmNegotiationError](err)
	switch text := err.Error(); {
	case strings.Contains(text, "unable to authenticate"), strings.Contains(text, "authentication failures"), strings.Contains(text, refusedPrompt):
		return &each.Failure{
			Cause: each.Credentials, Reason: fmt.Sprintf("%s rejects the login of user %s", s.address, s.user),
			Remedy: "correct the user in --to, --identity or --password-file, or ask the server's operator to install the public key",
		}
	case noAlgorithm, strings.Contains(text, "subsystem request failed"):
		return &each.Failure{
			Cause: each.Unsupported, Reason: fmt.Sprintf("cannot start SFTP with %s: %.300v", s.address, err),
			Remedy: "ask the server's operator to enable SFTP and current SSH algorithms",
		}
	}
	return remote.Unreachable(s.address, err)
}

// hostKeyFailure describes the result of a host key check. It returns nil if err is nil.
func (s *Server) hostKeyFailure(key ssh.PublicKey, err error) error {
	if err == nil {
		return nil
	}
	state := "is not accepted (" + err.Error() + ")"
	if mismatch, ok := errors.AsType[*knownhosts.KeyError](err); ok && len(mismatch.Want) > 0 {
		state = "has changed"
	} else if ok {
		state = "is unknown"
	}
	return &each.Failure{
		Cause: each.Untrusted, Remedy: s.remedyHostKey(),
		Reason: fmt.Sprintf("the host key of %s %s: the server presents %s %s", s.address, state, key.Type(), ssh.FingerprintSHA256(key)),
	}
}

func (s *Server) remedyHostKey() string {
	return "get the host key with ssh-keyscan, confirm its fingerprint with the server's operator, and put it in " + s.cfg.KnownHosts
}
