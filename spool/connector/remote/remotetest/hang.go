package remotetest

import (
	"bytes"
	"encoding/binary"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"
)

// keepAliveInterval is the interval at which a hung server shows that its connection works.
const keepAliveInterval = 5 * time.Millisecond

// HangingS3 is a FakeS3 that sends only keep-alives while hung is set: blanks in a listing, and interim responses
// otherwise.
func HangingS3(t testing.TB, root string, hung *atomic.Bool) *Server {
	return FakeS3With(t, root, func(w http.ResponseWriter, r *http.Request) bool {
		if !hung.Load() {
			return false
		}
		_, _ = io.Copy(io.Discard, r.Body) // the server notices a closed connection only after the body
		for tick := time.Tick(keepAliveInterval); r.Context().Err() == nil; <-tick {
			if r.URL.Query().Has("list-type") {
				_, _ = io.WriteString(w, " ") // the context reports an error
				_ = http.NewResponseController(w).Flush()
			} else {
				w.WriteHeader(http.StatusProcessing)
			}
		}
		return true
	})
}

// HangingSFTP is a FakeSFTP whose sessions stop for good at a request that arrives while hung is set. The SSH
// server keeps responding, and sends keep-alives.
func HangingSFTP(t testing.TB, root string, hung *atomic.Bool) *Server {
	return FakeSFTPWith(t, root, SFTPOptions{Packet: func(p SFTPPacket) bool { return p.Type == sftpInit || !hung.Load() }})
}

// SFTPPacket is a request to a fake SFTP server as it arrives.
type SFTPPacket struct {
	Type   byte
	Offset int64 // of SFTPRead
}

// The types of packets, from draft-ietf-secsh-filexfer-02.
const (
	sftpInit  = 1
	SFTPOpen  = 3
	SFTPClose = 4
	SFTPRead  = 5
	SFTPFstat = 8
)

// inspectedChannel passes each request to SFTPOptions.Packet before the server reads it.
type inspectedChannel struct {
	ssh.Channel
	inspect func(SFTPPacket) bool
	unread  bytes.Buffer
}

func (c *inspectedChannel) Read(p []byte) (int, error) {
	if c.unread.Len() == 0 {
		if err := c.receive(); err != nil {
			return 0, err
		}
	}
	return c.unread.Read(p)
}

func (c *inspectedChannel) receive() error {
	if _, err := io.CopyN(&c.unread, c.Channel, 4); err != nil {
		return err
	}
	if _, err := io.CopyN(&c.unread, c.Channel, int64(binary.BigEndian.Uint32(c.unread.Bytes()))); err != nil {
		return err
	}
	raw := c.unread.Bytes()
	packet := SFTPPacket{Type: raw[4]}
	if packet.Type == SFTPRead { // ends with the offset and the length
		packet.Offset = int64(binary.BigEndian.Uint64(raw[len(raw)-12:]))
	}
	if c.inspect(packet) {
		return nil
	}
	for tick := time.Tick(keepAliveInterval); ; <-tick {
		if _, err := c.SendRequest("keepalive@openssh.com", true, nil); err != nil {
			return err
		}
	}
}
