package sftp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// Config selects a directory on a server. The files are read for each connection, so a change needs
// no restart.
type Config struct {
	// URL is sftp://USER@HOST[:PORT]/DIRECTORY. A directory that is empty or begins with /~ is relative
	// to the user's home directory.
	URL string
	// Identity is the file with the private key.
	Identity string
	// PassphraseFile is the file with the passphrase of an encrypted Identity.
	PassphraseFile string
	// PasswordFile is the file with the password. If Identity is encrypted and PassphraseFile is empty,
	// the file holds the passphrase instead, and is not sent to the server.
	PasswordFile string
	// KnownHosts is the file with the server's host key, in the format of OpenSSH. The default is
	// ~/.ssh/known_hosts together with /etc/ssh/ssh_known_hosts.
	KnownHosts string
	// InPlace writes under the final name, for servers that forbid renames. The partner can then see an
	// incomplete file, and can get a file twice.
	InPlace bool
	// TempName is the pattern for the name of a file during its upload; the default is DefaultTempName.
	// {name} stands for the last element of the file's name, and {id} for 32 hexadecimal digits that
	// identify the file. A pattern with a slash is relative to the directory of URL. Otherwise the
	// temporary file is beside the final one.
	TempName string
	// ProbeName is the file name from which Probe derives its temporary names. With InPlace, Probe writes
	// this name itself, and writes nothing if it is empty. It must contain "bucket-relay-probe".
	ProbeName string
	// Overwrite replaces a file of the same name instead of choosing another name.
	Overwrite bool
	// ProgressTimeout is how long requests may wait for a response while the link is free. The default is five minutes.
	ProgressTimeout time.Duration
	// Dial connects to the server through a proxy. Its errors must be of type *remote.Failure. With nil,
	// the connection is direct.
	Dial func(ctx context.Context, address string) (net.Conn, error) `json:"-"`
}

func (cfg Config) validateOptions() error {
	switch {
	case cfg.Identity == "" && cfg.PasswordFile == "":
		return errors.New("an SFTP server needs --identity or --password-file")
	case cfg.Identity == "" && cfg.PassphraseFile != "":
		return errors.New("--passphrase-file needs --identity")
	case cfg.InPlace && cfg.TempName != "":
		return errors.New("--temp-name cannot be combined with --in-place, which uses no temporary name")
	case cfg.ProbeName != "" && (!strings.Contains(cfg.ProbeName, probeMark) || strings.Contains(cfg.ProbeName, "/")):
		return fmt.Errorf("--probe-name must be a name without a slash that contains %q, because that file is replaced and removed", probeMark)
	}
	return nil
}

func (cfg Config) knownHostsFiles() ([]string, error) {
	if cfg.KnownHosts != "" {
		return []string{cfg.KnownHosts}, nil
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return nil, errors.New("an SFTP server needs --known-hosts, because this user has no home directory")
	}
	return []string{filepath.Join(home, ".ssh", "known_hosts"), systemKnownHosts}, nil
}

// Server delivers files to a directory on an SFTP server. It is safe for concurrent use.
type Server struct {
	cfg                Config
	user, address, dir string
	knownHosts         []string
	temp               tempName
	pool               pool
	reserved           sync.Map    // the final names that running deliveries have chosen
	exclusive          sync.Map    // the results of upload.sharedName for the running deliveries
	replacing          sync.Mutex  // held during upload.replaceInTwoSteps
	hasRenamed         atomic.Bool // a rename has succeeded
	hasStrandedPart    atomic.Bool // a new part could be neither renamed nor removed
}

// New validates the configuration and reads its files. It does not contact the server.
func New(cfg Config) (*Server, error) {
	s, err := newServer(cfg)
	if err != nil {
		return nil, err
	}
	if _, err := s.newLogin(); err != nil {
		return nil, err
	}
	return s, nil
}

// serverAt returns a Server that has only the parts of its URL.
func serverAt(address string) (*Server, error) {
	u, err := url.Parse(address)
	isComplete := err == nil && u.Scheme == "sftp" && u.Hostname() != "" && u.User.Username() != ""
	if !isComplete || u.RawQuery != "" || u.Fragment != "" {
		return nil, errors.New("the URL must have the form sftp://USER@HOST[:PORT]/DIRECTORY")
	}
	if _, has := u.User.Password(); has {
		return nil, errors.New("the URL must not contain a password, because other users can see it: use --password-file")
	}
	s := &Server{user: u.User.Username(), address: net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "22")), dir: path.Clean(u.Path)}
	if s.dir == "/~" || strings.HasPrefix(s.dir, "/~/") {
		s.dir = path.Clean("." + s.dir[2:])
	}
	return s, nil
}

// newServer is like New, but reads no file.
func newServer(cfg Config) (*Server, error) {
	s, err := serverAt(cfg.URL)
	if err = cmp.Or(err, cfg.validateOptions()); err != nil {
		return nil, err
	}
	s.temp, err = parseTempName(cfg.TempName)
	if err != nil {
		return nil, err
	}
	s.knownHosts, err = cfg.knownHostsFiles()
	if err != nil {
		return nil, err
	}
	s.cfg = cfg
	s.pool.dial = s.dial
	return s, nil
}

// Close closes the connections. No other call may be running.
func (s *Server) Close() error {
	s.pool.closeIdle()
	return nil
}

// Check implements remote.Destination. It logs in again, and verifies that the directory exists if the
// account may check that.
func (s *Server) Check(ctx context.Context) error {
	s.pool.closeIdle()
	s.pool.forgetRejection()
	return s.with(ctx, remoteDir.check)
}

// Deliver implements remote.Destination.
func (s *Server) Deliver(ctx context.Context, f *remote.File) (as string, err error) {
	err = s.with(ctx, func(d remoteDir) (err error) {
		as, err = (&upload{remoteDir: d, file: f}).run()
		return err
	})
	if f, ok := errors.AsType[*remote.Failure](err); ok && f.MayConcernFile && !s.canProbe() {
		f.Remedy += "; if it rejects only some files, set --probe-name so that they become dead letters"
	}
	if err != nil {
		return "", err
	}
	return as, nil
}

// Abandon implements remote.Destination. It leaves a part without an ID, which another file may be using.
func (s *Server) Abandon(ctx context.Context, p remote.Progress) error {
	if p.Step != stepRename || !s.temp.hasID() {
		return nil
	}
	return s.with(ctx, func(d remoteDir) error {
		err := d.remove(p.Upload)
		// A write-only account may be unable to remove anything, and the part has usually been renamed.
		if part, statErr := d.stat(p.Upload); isResponse(err) && statErr == nil && part.presence != present {
			return nil
		}
		return during("remove "+d.path(p.Upload), err)
	})
}

// with calls a function with a connection of its own. The library's requests take no context, so the
// end of ctx closes the connection.
func (s *Server) with(ctx context.Context, do func(remoteDir) error) error {
	c, err := s.pool.get(ctx)
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, c.abort)
	err = s.failure(c, do(remoteDir{s, c}))
	s.pool.put(c, stop() && !c.isBroken)
	if local, ok := errors.AsType[localError](err); ok {
		return local.error
	}
	return err
}
