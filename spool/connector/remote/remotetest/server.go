package remotetest

import (
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/s3"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/sftp"
)

// Server is a running server.
type Server struct {
	Target
	Dir     string // the local directory in which delivered files appear
	Root    string // the directory of the bucket, or Dir; removing it makes the destination missing
	Address string // the address behind the proxy
	Proxy   *Proxy

	uploads func() int // counts the unfinished multipart uploads; nil for SFTP
}

// Target configures a destination or a source. It has either an S3 or an SFTP URL, and survives JSON.
type Target struct {
	S3   s3.Config
	SFTP sftp.Config
}

// Open returns the destination, and closes it after the test.
func (c Target) Open(t testing.TB) remote.Destination {
	t.Helper()
	var d interface {
		remote.Destination
		io.Closer
	}
	var err error
	if c.S3.URL != "" {
		d, err = s3.New(c.S3)
	} else {
		d, err = sftp.New(c.SFTP)
	}
	must(t, err)
	t.Cleanup(func() { must(t, d.Close()) })
	return d
}

// OpenSource returns the source for the same directory, and closes it after the test.
func (c Target) OpenSource(t testing.TB) remote.Source {
	t.Helper()
	var s remote.Source
	var err error
	if c.S3.URL != "" {
		s, err = s3.NewSource(c.S3)
	} else {
		s, err = sftp.NewSource(c.SFTP)
	}
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	return s
}

// Files returns the content of all files in Dir by their paths, including hidden ones.
func (s *Server) Files(t testing.TB) map[string]string {
	t.Helper()
	files := map[string]string{}
	dir := os.DirFS(s.Dir)
	_ = fs.WalkDir(dir, ".", func(path string, e fs.DirEntry, err error) error { // a missing file fails the comparison
		if err == nil && !e.IsDir() {
			if content, err := fs.ReadFile(dir, path); err == nil {
				files[path] = string(content)
			}
		}
		return nil
	})
	return files
}

// Put creates a file that another program has delivered.
func (s *Server) Put(t testing.TB, name, content string) {
	t.Helper()
	if s.S3.URL != "" {
		s.putObject(t, name, content)
		return
	}
	must(t, os.MkdirAll(filepath.Dir(filepath.Join(s.Dir, name)), 0o755))
	must(t, os.WriteFile(filepath.Join(s.Dir, name), []byte(content), 0o644))
}

// Uploads returns the number of unfinished multipart uploads.
func (s *Server) Uploads() int {
	if s.uploads == nil {
		return 0
	}
	return s.uploads()
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func mustWrite(t testing.TB, dir, name string, lines ...string) (path string) {
	t.Helper()
	path = filepath.Join(dir, name)
	must(t, os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o600))
	return path
}

// program returns the path in a variable, or skips the test. It puts the test into the full tier.
func program(t testing.TB, variable string) string {
	t.Helper()
	tier.Full(t)
	tier.NoRace(t) // the tests with fake servers give the detector the same code
	path := os.Getenv(variable)
	if path == "" {
		t.Skipf("needs %s; see .ci/with-programs", variable)
	}
	return path
}

// serve calls handle for each connection to a new loopback address. After the test it closes the
// connections and waits for the calls.
func serve(t testing.TB, handle func(*net.TCPConn)) (address string) {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	var accepting, handling sync.WaitGroup
	var conns []*net.TCPConn
	accepting.Go(func() {
		for {
			c, err := l.AcceptTCP()
			if err != nil {
				return
			}
			conns = append(conns, c)
			handling.Go(func() {
				handle(c)
				_ = c.Close()
			})
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		accepting.Wait()
		for _, c := range conns {
			_ = c.CloseRead() // also ends a process that has inherited the socket
			_ = c.Close()
		}
		handling.Wait()
	})
	return l.Addr().String()
}
