package sftp

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pkg/sftp"
	"golang.org/x/crypto/ssh"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// dial connects, verifies the host key, logs in and starts SFTP.
func (s *Server) dial(ctx context.Context) (*conn, error) {
	l, err := s.newLogin()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*remote.ConnectTimeout)
	defer cancel()
	tcp, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}
	c := &conn{tcp: tcp}
	defer context.AfterFunc(ctx, c.abort)()
	session, channels, requests, err := ssh.NewClientConn(&greetingConn{Conn: tcp, address: s.address}, s.address, l.config())
	if err != nil {
		c.abort()
		if ctx.Err() != nil {
			return nil, remote.DescribeNetworkError(s.address, ctx.Err())
		}
		return nil, l.failure(err)
	}
	c.ssh = ssh.NewClient(session, channels, requests)
	if output, err := c.startSFTP(cmp.Or(s.cfg.ProgressTimeout, defaultProgressTimeout)); err != nil {
		if errors.Is(ctx.Err(), context.Canceled) {
			return nil, ctx.Err()
		}
		if farewell, ok := c.farewell(); ok && farewell.code == tooManyConnections {
			return nil, s.loginLimit(farewell.text)
		} else if ok {
			output.stderr += strings.Trim(farewell.text, `"`)
		}
		return nil, s.accountFailure(output, err, ctx.Err() != nil)
	}
	return c, nil
}

// connect opens the TCP connection, directly or with Config.Dial.
func (s *Server) connect(ctx context.Context) (net.Conn, error) {
	if s.cfg.Dial != nil {
		tcp, err := s.cfg.Dial(ctx, s.address)
		if err != nil {
			return nil, err
		}
		return remote.Watch(tcp), nil
	}
	tcp, err := remote.Dial(ctx, "tcp", s.address)
	if err != nil {
		return nil, remote.Describe(s.address, err)
	}
	return tcp, nil
}

// greetingConn recognizes a server that speaks another protocol. SSH allows any text before the
// version, so the library would wait for the timeout.
type greetingConn struct {
	net.Conn
	address  string
	greeting []byte // the first greetingBytes bytes
}

const greetingBytes = 4

var otherProtocols = map[string]string{"220 ": "FTP or FTPS", "220-": "FTP or FTPS", "HTTP": "HTTP"}

func (c *greetingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if missing := greetingBytes - len(c.greeting); missing > 0 {
		c.greeting = append(c.greeting, p[:min(n, missing)]...)
		if protocol, ok := otherProtocols[string(c.greeting)]; ok {
			return 0, &remote.Failure{
				Cause:  remote.Unsupported,
				Reason: fmt.Sprintf("%s speaks %s instead of SSH", c.address, protocol),
				Remedy: "ask the server's operator for the port of SFTP, and correct the URL",
			}
		}
	}
	return n, err
}

// login is one SSH handshake. It records what the server says, because the library returns only the
// last error.
type login struct {
	*Server
	credentials
	hostKeys *hostKeys
	changed  func() bool // reports a change of the credential files

	methods      []string // the methods that the server offers next
	isPartial    bool     // the server has accepted one method and requires another
	sentPassword bool
	notice       string // the server's words about an expired or locked account
	limit        string // the server's words about too many logins
	wantsChange  bool   // the server has asked for a new password
}

// newLogin reads the key, the password and the known hosts.
func (s *Server) newLogin() (l *login, err error) {
	l = &login{Server: s, changed: remote.WatchFiles(s.cfg.CredentialFiles()...)}
	l.credentials, err = readCredentials(s.cfg)
	if err != nil {
		return nil, &remote.Failure{Cause: remote.Credentials, Reason: err.Error(), Remedy: "correct --identity, --passphrase-file or --password-file"}
	}
	l.hostKeys, err = readHostKeys(s.address, s.knownHosts)
	return l, err
}

func (l *login) config() *ssh.ClientConfig {
	config := &ssh.ClientConfig{User: l.user, HostKeyAlgorithms: l.hostKeys.algorithms(), HostKeyCallback: l.hostKeys.verify}
	// The library's default omits two secure methods. It includes the last one, which old servers need.
	config.KeyExchanges = append(ssh.SupportedAlgorithms().KeyExchanges, ssh.InsecureKeyExchangeDH14SHA1)
	config.BannerCallback = func(text string) error {
		l.recordNotice(text)
		if l.methods != nil { // an earlier banner greets every client, and may only state the rules
			l.limit = cmp.Or(printable(limitNotice.FindString(text)), l.limit)
		}
		return nil
	}
	config.AuthCallback = func(state *ssh.ClientAuthContext) (ssh.AuthMethod, error) {
		l.methods = state.AllowedMethods
		l.isPartial = len(state.PartialSuccessMethods) > 0
		return nil, nil // the library chooses among config.Auth
	}
	if len(l.signers) > 0 {
		config.Auth = append(config.Auth, ssh.PublicKeys(l.signers...))
	}
	if l.hasPassword {
		config.Auth = append(config.Auth, ssh.PasswordCallback(l.usePassword), ssh.KeyboardInteractive(l.answer))
	}
	return config
}

func (l *login) usePassword() (string, error) {
	l.sentPassword = true
	return l.password, nil
}

var (
	expiryNotice = regexp.MustCompile(`(?i).*((password|account).*(expired|locked|disabled)|change your password|password change required).*`)
	// limitNotice must not match a complaint about failed logins or attempts, after which a repeat risks a ban.
	limitNotice = regexp.MustCompile(`(?im)^.*((too many|maximum( number of)?) ((allowed|concurrent|simultaneous|active|open|user) )*` +
		`(connections|sessions|logins|clients|users)|(connection|session|concurrent login) limit).*`)
	changePrompt = regexp.MustCompile(`(?i)\b(new|old|current)\b.*password`)
)

func (l *login) recordNotice(text string) {
	if line := expiryNotice.FindString(text); line != "" {
		l.notice = printable(line)
	}
}

// answer responds to a keyboard-interactive login. It never takes part in a change of the password.
func (l *login) answer(_, instruction string, questions []string, _ []bool) ([]string, error) {
	l.recordNotice(instruction + "\n" + strings.Join(questions, "\n"))
	if l.sentPassword && slices.ContainsFunc(questions, changePrompt.MatchString) {
		l.wantsChange = true
		return nil, errors.New("the server asks for a new password")
	}
	l.sentPassword = l.sentPassword || len(questions) > 0
	return slices.Repeat([]string{l.password}, len(questions)), nil
}

// Package ssh has no error values for these events, so its texts identify them.
const (
	textRejected = "unable to authenticate"
	// textRejectedPrompt is a keyboard-interactive login that is rejected without a prompt. OpenSSH does
	// that if it runs without PAM.
	textRejectedPrompt = "unexpected message type 51 (expected 60)"
	// textChangeRequest is SSH_MSG_USERAUTH_PASSWD_CHANGEREQ (RFC 4252, section 8).
	textChangeRequest = "unexpected message type 60 (expected 52)"
)

// failure describes a failed handshake.
func (l *login) failure(err error) error {
	if f, ok := errors.AsType[*remote.Failure](err); ok {
		return f
	}
	if mismatch, ok := errors.AsType[*ssh.AlgorithmNegotiationError](err); ok {
		return l.algorithmFailure(mismatch)
	}
	text := err.Error()
	farewell, isDisconnect := parseDisconnect(err)
	switch {
	case l.wantsChange || strings.Contains(text, textChangeRequest):
		f := l.expiredPassword()
		f.CredentialsChanged = l.changed
		return f
	case farewell.code == tooManyConnections, limitNotice.MatchString(farewell.text):
		return l.loginLimit(farewell.text)
	case l.limit != "":
		return l.loginLimit(fmt.Sprintf("%q", l.limit))
	case strings.Contains(text, textRejected), strings.Contains(text, textRejectedPrompt), isDisconnect && l.methods != nil:
		return l.rejection(farewell.text)
	case l.sentPassword && remote.IsNetworkError(err): // some servers reject a password in this way
		return l.rejection("it closes the connection after the password")
	}
	return remote.Describe(l.address, err)
}

// rejection describes a login that the server has rejected. farewell is the text of its disconnect, or "".
func (l *login) rejection(farewell string) *remote.Failure {
	f := &remote.Failure{
		Cause:              remote.Credentials,
		CredentialsChanged: l.changed,
		Reason:             fmt.Sprintf("%s rejects the login of user %s", l.address, l.user),
		Remedy:             "correct the user in the URL, --identity or --password-file, or ask the server's operator to install the public key",
	}
	if l.cfg.Identity == "" {
		f.Remedy = "correct the user in the URL or the password in --password-file, or use --identity if the server accepts no password"
	}
	offered := printable(strings.Join(l.methods, ", "))
	switch {
	case l.notice != "":
		f.Reason += fmt.Sprintf(": %q", l.notice)
	case farewell != "":
		f.Reason += ": " + farewell
	case l.isPartial:
		f.Reason += ": it has accepted one method, and also requires " + offered
		f.Remedy = "set both --identity and --password-file, and check them; an encrypted key then needs --passphrase-file"
	case offered != "":
		f.Reason += "; the offered methods are " + offered
	}
	return f
}

// loginLimit describes a login that the server has refused because it has too many. It is transient, because the
// credentials are not at fault. said is the server's quoted text.
func (s *Server) loginLimit(said string) *remote.Failure {
	return &remote.Failure{
		Cause:  remote.ServerError,
		Reason: fmt.Sprintf("%s accepts no further login of user %s at the moment: %s", s.address, s.user, said),
		Remedy: "if this persists, check which other program uses the account, or ask the server's operator to raise its limit on logins",
	}
}

// algorithmFailure lists the server's algorithms in full, because its operator needs them.
func (l *login) algorithmFailure(mismatch *ssh.AlgorithmNegotiationError) *remote.Failure {
	return &remote.Failure{
		Cause:  remote.Unsupported,
		Reason: fmt.Sprintf("%s offers no supported algorithm for the %s, only %s", l.address, mismatch.What, listAlgorithms(mismatch.RequestedAlgorithms)),
		Remedy: "ask the server's operator to enable one of " + listAlgorithms(mismatch.SupportedAlgorithms),
	}
}

func listAlgorithms(names []string) string {
	var list []string
	for _, name := range names {
		if !strings.HasPrefix(name, "kex-strict-") && !strings.HasPrefix(name, "ext-info-") { // these only announce extensions
			list = append(list, printable(name))
		}
	}
	return strings.Join(list, ", ")
}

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
