package sftp

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/pkg/sftp"
	"golang.org/x/crypto/ssh"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// sessionOutput is the start of what the account's shell has printed instead of starting SFTP.
type sessionOutput struct {
	stdout, stderr string
	isConnected    bool // the server has ended the session, but not the connection
}

// maxOutputBytes limits each stream of a sessionOutput.
const maxOutputBytes = 1024

// startSFTP starts the SFTP session after the login. If that fails, it closes the connection.
func (c *conn) startSFTP(progressTimeout time.Duration) (sessionOutput, error) {
	session, err := c.ssh.NewSession()
	if err != nil {
		c.abort()
		return sessionOutput{}, err
	}
	// These calls fail only for a session that has started.
	stdin, _ := session.StdinPipe()
	stdout, _ := session.StdoutPipe()
	stderr, _ := session.StderrPipe()
	buffered := bufio.NewReader(stdout)
	recorded := &prefixRecorder{Reader: buffered}
	err = c.startClient(session, recorded, stdin, progressTimeout)
	if err == nil {
		// These goroutines end with the connection.
		closed := make(chan struct{})
		go func() { _, _ = io.Copy(io.Discard, stderr) }()
		go func() {
			defer close(closed)
			_ = c.ssh.Wait() // the requests report the error
		}()
		go c.watchdog.watchLoop(closed)
		return sessionOutput{}, nil
	}
	var output sessionOutput
	if len(recorded.prefix) == 0 && remote.IsNetworkError(err) {
		output = c.askShell()
	}
	c.abort() // what has arrived can still be read
	rest, _ := io.ReadAll(io.LimitReader(buffered, maxOutputBytes))
	complaint, _ := io.ReadAll(io.LimitReader(stderr, maxOutputBytes))
	text, _, _ := bytes.Cut(append(recorded.prefix, rest...), []byte{0}) // the first SFTP packet begins with a zero
	output.stdout = string(text)
	output.stderr = cmp.Or(string(complaint), output.stderr)
	return output, err
}

// startClient starts the server's SFTP subsystem in a session, and sets c.Client and its watchdog.
func (c *conn) startClient(session *ssh.Session, responses io.Reader, requests io.WriteCloser, progressTimeout time.Duration) (err error) {
	if err := session.RequestSubsystem("sftp"); err != nil {
		return err
	}
	c.watchdog = newWatchdog(progressTimeout, func() { c.ping() }, c.abort)
	c.Client, err = sftp.NewClientPipe(
		&responseReader{Reader: responses, watchdog: c.watchdog}, &requestWriter{
			WriteCloser: requests,
			watchdog:    c.watchdog,
		}, sftp.UseConcurrentWrites(true))
	return err
}

// askShell runs a command that does nothing, and returns its error output. OpenSSH discards the error
// output of a subsystem, which is where it reports an expired password.
func (c *conn) askShell() (output sessionOutput) {
	session, err := c.ssh.NewSession()
	output.isConnected = !remote.IsNetworkError(err) && c.isAlive()
	if err != nil {
		return output
	}
	stderr, _ := session.StderrPipe() // fails only for a session that has started
	if session.Start("exit") == nil {
		text, _ := io.ReadAll(io.LimitReader(stderr, maxOutputBytes))
		output.stderr = string(text)
	}
	return output
}

// prefixRecorder keeps the first maxOutputBytes bytes that are read.
type prefixRecorder struct {
	io.Reader
	prefix []byte
}

func (r *prefixRecorder) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.prefix = append(r.prefix, p[:min(n, maxOutputBytes-len(r.prefix))]...)
	return n, err
}

// accountFailure explains why SFTP has not started after a successful login.
func (s *Server) accountFailure(output sessionOutput, err error, timedOut bool) *remote.Failure {
	said := printable(output.stdout + " " + output.stderr)
	f := &remote.Failure{Cause: remote.Account, Reason: fmt.Sprintf("%s accepts the login of user %s, but SFTP does not start: ", s.address, s.user)}
	switch lower := strings.ToLower(said); {
	case strings.Contains(lower, "password") && expiryNotice.MatchString(said):
		return s.expiredPassword()
	case limitNotice.MatchString(output.stdout + "\n" + output.stderr):
		return s.loginLimit(fmt.Sprintf("%q", said))
	case strings.Contains(lower, "account is") && strings.Contains(lower, "not available"):
		f.Reason += fmt.Sprintf("the account's shell is nologin (%q)", said)
		f.Remedy = "ask the server's operator to use internal-sftp, which needs no shell"
	case output.stdout != "":
		f.Reason += fmt.Sprintf("the account's shell prints %q", printable(output.stdout))
		f.Remedy = "ask the server's operator to remove the output from the shell's startup files, or to use internal-sftp"
	case strings.Contains(err.Error(), "subsystem request failed"):
		f.Cause = remote.Unsupported
		f.Remedy = "ask the server's operator to enable SFTP"
		f.Reason += "the server has no SFTP subsystem"
	case timedOut:
		f.Reason += "the session does not respond"
		f.Remedy = "ask the server's operator to check the account's shell, its startup files and ForceCommand"
	case said != "":
		f.Reason += fmt.Sprintf("the server reports %q", said)
		f.Remedy = "ask the server's operator to check the account and the log"
	case output.isConnected:
		f.Reason += "the server ends the session without a message"
		f.Remedy = "ask the server's operator to check its log for a wrong chroot, a shell such as /bin/false or a wrong path of the SFTP subsystem"
	case remote.IsNetworkError(err):
		f.Reason += "the server closes the connection"
		f.Remedy = "ask the server's operator to check its log; the usual cause is a wrong chroot, because ChrootDirectory and its parents " +
			"must belong to root and be writable only by root"
	default:
		f.Reason += printable(err.Error())
		f.Remedy = "ask the server's operator to check the account and the log"
	}
	return f
}

func (s *Server) expiredPassword() *remote.Failure {
	return &remote.Failure{
		Cause:  remote.Account,
		Reason: fmt.Sprintf("the password of user %s on %s has expired", s.user, s.address),
		Remedy: "change it with ssh or through the server's operator, and update --password-file; an expired password can also block a key",
	}
}
