package remotetest

import (
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pkg/sftp"
	"golang.org/x/crypto/ssh"
)

// SFTPRequest is a request to a fake SFTP server.
type SFTPRequest = sftp.Request

// The statuses with which SFTPOptions.Request can fail a request.
const (
	SFTPDenied     = sftp.ErrSSHFxPermissionDenied
	SFTPFailure    = sftp.ErrSSHFxFailure
	SFTPNoSuchFile = sftp.ErrSSHFxNoSuchFile
)

// SFTPOptions change the behaviour of a fake SFTP server. Each field may be zero.
type SFTPOptions struct {
	// SSH changes the settings of the SSH server.
	SSH func(*ssh.ServerConfig)
	// Session replaces the SFTP subsystem. The channel is closed when it returns.
	Session func(ssh.Channel)
	// Request can fail a request about a name. Its Method is Put, Get, List, Stat, Lstat, Rename, PosixRename,
	// Remove, Rmdir or Mkdir.
	Request func(*SFTPRequest) error
	// Closed is called with the path of each written file that the client closes, before the server responds to the close.
	Closed func(path string)
	// Content replaces the content of every file that the client reads.
	Content io.ReaderAt
	// Entries replaces the response to a request with the method List, Stat or Lstat. An fstat arrives as Stat.
	Entries func(*SFTPRequest, []fs.FileInfo) []fs.FileInfo
	// Packet sees the requests of each session in their order. If it returns false, the session hangs.
	Packet func(SFTPPacket) bool
	// ReadOnce makes the server a mailbox, which hands out each file once.
	ReadOnce ReadOnce
}

// FakeSFTP starts the server of the SFTP library. Like some real servers, it replaces files in a
// rename. It accepts a key or Password.
func FakeSFTP(t testing.TB, root string) *Server { return FakeSFTPWith(t, root, SFTPOptions{}) }

// RejectingSFTP is a FakeSFTP that denies the creation of every name that contains ".exe".
func RejectingSFTP(t testing.TB, root string) *Server {
	return FakeSFTPWith(t, root, SFTPOptions{Request: func(r *sftp.Request) error {
		uploadsProgram := r.Method == "Put" && strings.Contains(r.Filepath, ".exe")
		if uploadsProgram || strings.Contains(r.Target, ".exe") {
			return sftp.ErrSSHFxPermissionDenied
		}
		return nil
	}})
}

// TakingSFTP is a FakeSFTP that moves each written file to the directory Dir + ".taken" when it is closed.
func TakingSFTP(t testing.TB, root string) *Server {
	return FakeSFTPWith(t, root, SFTPOptions{Closed: Take(t, root)})
}

// Take returns the SFTPOptions.Closed of TakingSFTP. It gives each file a unique name.
func Take(t testing.TB, root string) func(path string) {
	taken := filepath.Join(root, "drop.taken")
	must(t, os.Mkdir(taken, 0o755))
	return func(path string) { _ = os.Rename(path, filepath.Join(taken, rand.Text())) } // the client may have removed the file
}

// ForgetfulSFTP is a FakeSFTP that acknowledges all writes and stores only empty files.
func ForgetfulSFTP(t testing.TB, root string) *Server {
	return FakeSFTPWith(t, root, SFTPOptions{Closed: func(path string) { _ = os.Truncate(path, 0) }}) // the client may have removed the file
}

// FakeSFTPWith is FakeSFTP with options.
func FakeSFTPWith(t testing.TB, root string, options SFTPOptions) *Server {
	t.Helper()
	keys := newSSHKeys(t)
	allow := func(ok bool) (*ssh.Permissions, error) {
		if !ok {
			return nil, errors.New("rejected")
		}
		return &ssh.Permissions{}, nil
	}
	config := &ssh.ServerConfig{
		PasswordCallback: func(_ ssh.ConnMetadata, password []byte) (*ssh.Permissions, error) {
			return allow(string(password) == Password)
		},
		PublicKeyCallback: func(_ ssh.ConnMetadata, key ssh.PublicKey) (*ssh.Permissions, error) {
			return allow(ssh.FingerprintSHA256(key) == ssh.FingerprintSHA256(keys.client.PublicKey()))
		},
	}
	config.AddHostKey(keys.host)
	config.AddHostKey(keys.unknown)
	if options.SSH != nil {
		options.SSH(config)
	}
	if options.Session == nil {
		files := localFiles{options}
		options.Session = func(channel ssh.Channel) {
			if options.Packet != nil {
				channel = &inspectedChannel{Channel: channel, inspect: options.Packet}
			}
			handlers := sftp.Handlers{FileGet: files, FilePut: files, FileCmd: files, FileList: files}
			// fails for every connection that a test breaks
			_ = sftp.NewRequestServer(channel, handlers, sftp.WithStartDirectory(filepath.ToSlash(root))).Serve()
		}
	}
	return keys.server(t, root, "acme", serve(t, func(c *net.TCPConn) { serveSSH(c, config, options.Session) }))
}

func serveSSH(c net.Conn, config *ssh.ServerConfig, session func(ssh.Channel)) {
	_, channels, global, err := ssh.NewServerConn(c, config)
	if err != nil {
		return
	}
	go ssh.DiscardRequests(global) // ends with the connection
	for offer := range channels {
		channel, requests, err := offer.Accept()
		if err != nil {
			return
		}
		request, ok := <-requests
		if !ok || request.Reply(request.Type == "subsystem", nil) != nil {
			return
		}
		if request.Type == "subsystem" {
			session(channel)
		}
		_ = channel.Close() // the client may have closed it
	}
}

// localFiles serves the local file system.
type localFiles struct{ SFTPOptions }

func (l localFiles) check(r *sftp.Request) error {
	if l.Request == nil {
		return nil
	}
	return l.Request(r)
}

func (l localFiles) Fileread(r *sftp.Request) (io.ReaderAt, error) {
	if err := l.check(r); err != nil || l.Content != nil {
		return l.Content, err
	}
	return l.ReadOnce.open(r.Filepath)
}

func (l localFiles) Filewrite(r *sftp.Request) (io.WriterAt, error) {
	if err := l.check(r); err != nil {
		return nil, err
	}
	flag := os.O_WRONLY | os.O_CREATE | os.O_TRUNC
	if r.Pflags().Excl {
		flag |= os.O_EXCL
	}
	f, err := os.OpenFile(r.Filepath, flag, 0o644)
	return &writtenFile{f, l.Closed}, err
}

func (l localFiles) Filecmd(r *sftp.Request) error {
	if err := l.check(r); err != nil {
		return err
	}
	switch r.Method {
	case "Rename", "PosixRename":
		err := os.Rename(r.Filepath, r.Target)
		if errors.Is(err, fs.ErrNotExist) { // the library does not unwrap an *os.LinkError
			return sftp.ErrSSHFxNoSuchFile
		}
		return err
	case "Remove", "Rmdir":
		return os.Remove(r.Filepath)
	case "Mkdir":
		return os.Mkdir(r.Filepath, 0o755)
	}
	return sftp.ErrSSHFxOpUnsupported
}

func (l localFiles) PosixRename(r *sftp.Request) error { return l.Filecmd(r) }

func (l localFiles) Filelist(r *sftp.Request) (sftp.ListerAt, error) {
	if err := l.check(r); err != nil {
		return nil, err
	}
	if r.Method != "List" {
		st, err := os.Stat(r.Filepath)
		return l.respond(r, entries{st}, err)
	}
	dir, err := os.Open(r.Filepath)
	if err != nil {
		return nil, err
	}
	list, err := dir.Readdir(0)
	return l.respond(r, list, errors.Join(err, dir.Close()))
}

func (l localFiles) Lstat(r *sftp.Request) (sftp.ListerAt, error) {
	if err := l.check(r); err != nil {
		return nil, err
	}
	st, err := os.Lstat(r.Filepath)
	return l.respond(r, entries{st}, err)
}

func (l localFiles) respond(r *sftp.Request, list entries, err error) (sftp.ListerAt, error) {
	if err == nil && l.Entries != nil {
		list = l.Entries(r, list)
	}
	return list, err
}

type writtenFile struct {
	*os.File
	closed func(path string)
}

// TransferError is called before Close if the connection has broken.
func (f *writtenFile) TransferError(error) { f.closed = nil }

func (f *writtenFile) Close() error {
	err := f.File.Close()
	if f.closed != nil {
		f.closed(f.Name())
	}
	return err
}

type entries []fs.FileInfo

func (e entries) ListAt(list []fs.FileInfo, offset int64) (int, error) {
	n := copy(list, e[min(int(offset), len(e)):])
	if n < len(list) {
		return n, io.EOF
	}
	return n, nil
}
