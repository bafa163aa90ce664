package remotetest

import (
	"io"
	"os"
	"sync"
	"testing"
)

// ReadOnce says when a fake SFTP server removes a file that a client reads. The open handle stays readable.
type ReadOnce int

// The kinds of mailbox servers. The zero value keeps the file.
const (
	WithdrawAtOpen  ReadOnce = iota + 1 // when the file is opened
	RemoveAfterRead                     // when its last byte is read, or when it is closed or its connection breaks
)

// WithdrawingSFTP is a FakeSFTP that removes a file when it is opened for reading.
func WithdrawingSFTP(t testing.TB, root string) *Server {
	return FakeSFTPWith(t, root, SFTPOptions{ReadOnce: WithdrawAtOpen})
}

// ConsumingSFTP is a FakeSFTP that removes a file when it has been read to its end or closed.
func ConsumingSFTP(t testing.TB, root string) *Server {
	return FakeSFTPWith(t, root, SFTPOptions{ReadOnce: RemoveAfterRead})
}

func (mode ReadOnce) open(path string) (io.ReaderAt, error) {
	f, err := os.Open(path)
	if err != nil || mode == 0 {
		return f, err
	}
	m := &message{File: f, remove: sync.OnceFunc(func() { _ = os.Remove(path) })} // the test may have removed the file
	if mode == WithdrawAtOpen {
		m.remove()
	}
	return m, nil
}

// message is an open file of a mailbox.
type message struct {
	*os.File
	remove func()
}

func (m *message) ReadAt(p []byte, offset int64) (int, error) {
	n, err := m.File.ReadAt(p, offset)
	if st, statErr := m.Stat(); statErr == nil && offset+int64(n) >= st.Size() {
		m.remove()
	}
	return n, err
}

func (m *message) Close() error {
	m.remove()
	return m.File.Close()
}
