package sftp

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool/each"
)

// Config selects a directory on a server. The files are read for each connection, so a change needs
// no restart.
type Config struct {
	// URL is sftp://USER@HOST[:PORT]/DIRECTORY. A directory that is empty or begins with /~ is relative
	// to the user's home directory.
	URL string
	// Identity is the file with the private key.
	Identity string
	// PasswordFile is the file with the password, or with the passphrase of an encrypted Identity.
	PasswordFile string
	// KnownHosts is the file with the server's host key, in the format of OpenSSH. The default is
	// ~/.ssh/known_hosts.
	KnownHosts string
	// InPlace writes under the final name, for servers that forbid renames. The partner can then see an
	// incomplete file, and can get a file twice.
	InPlace bool
}

// Server delivers files to a directory on an SFTP server. It is safe for concurrent use.
type Server struct {
	cfg                Config
	user, address, dir string
	pool               pool
	reserved           sync.Map // the names that running deliveries have chosen
}

// New validates the configuration and reads its files. It does not contact the server.
func New(cfg Config) (*Server, error) {
	u, err := url.Parse(cfg.URL)
	if err != nil || u.Scheme != "sftp" || u.Hostname() == "" || u.User.Username() == "" || u.RawQuery != "" || u.Fragment != "" {
		return nil, errors.New("--to must have the form sftp://USER@HOST[:PORT]/DIRECTORY")
	}
	if _, has := u.User.Password(); has {
		return nil, errors.New("--to must not contain a password, because other users can see it: use --password-file")
	}
	if cfg.Identity == "" && cfg.PasswordFile == "" {
		return nil, errors.New("an SFTP server needs --identity or --password-file")
	}
	if cfg.KnownHosts == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return nil, errors.New("an SFTP server needs --known-hosts, because this user has no home directory")
		}
		cfg.KnownHosts = filepath.Join(home, ".ssh", "known_hosts")
	}
	s := &Server{cfg: cfg, user: u.User.Username(), address: net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "22")), dir: path.Clean(u.Path)}
	if s.dir == "/~" || strings.HasPrefix(s.dir, "/~/") {
		s.dir = path.Clean("." + s.dir[2:])
	}
	s.pool.dial = s.dial
	if _, err := s.clientConfig(); err != nil {
		return nil, err
	}
	return s, nil
}

// Close closes the connections. No other call may be running.
func (s *Server) Close() error {
	s.pool.closeIdle()
	return nil
}

// Check implements each.Destination. It logs in again and verifies that the directory exists.
func (s *Server) Check(ctx context.Context) error {
	s.pool.closeIdle()
	return s.with(ctx, s.checkDir)
}

func (s *Server) checkDir(c *conn) error {
	st, err := c.Stat(s.dir)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !st.IsDir() {
		return &each.Failure{
			Cause: each.Missing, Reason: s.address + " has no directory " + s.dir,
			Remedy: "create it, or correct --to; a path that begins with /~/ is relative to the home directory",
		}
	}
	return err
}

// Deliver implements each.Destination.
func (s *Server) Deliver(ctx context.Context, f *each.File) (as string, err error) {
	err = s.with(ctx, func(c *conn) (err error) {
		u := &upload{Server: s, conn: c, file: f, part: partName(f)}
		defer u.release()
		as, err = u.run()
		return err
	})
	return as, err
}

// Abandon implements each.Destination.
func (s *Server) Abandon(ctx context.Context, p each.Progress) error {
	if p.Step != stepRename {
		return nil
	}
	return s.with(ctx, func(c *conn) error {
		if err := c.Remove(path.Join(s.dir, p.Upload)); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	})
}

// with calls a function with a connection of its own. The library's requests take no context, so the
// end of ctx closes the connection.
func (s *Server) with(ctx context.Context, do func(*conn) error) error {
	c, err := s.pool.get(ctx)
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, c.abort)
	err = s.failure(c, do(c))
	s.pool.put(c, stop() && each.CauseOf(err) != each.Unreachable)
	return err
}
