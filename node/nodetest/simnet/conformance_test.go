package simnet

import (
	"bytes"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// Each case runs on the simulated network and on Linux's loopback interface, so that the two cannot differ.
func TestSocketsBehaveAsOnLinux(t *testing.T) {
	for name, test := range map[string]func(*testing.T){
		"large write":          testLargeWrite,
		"half-close":           testHalfClose,
		"reset":                testReset,
		"close with unread":    testCloseWithUnreadData,
		"write to closed peer": testWriteToClosedPeer,
		"deadlines":            testDeadlines,
		"close ends a read":    testCloseEndsRead,
		"ports":                testPorts,
		"packets":              testPackets,
	} {
		Run(t, name+", simulated", test)
		if runtime.GOOS == "linux" {
			t.Run(name+", real", test)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantErr(t *testing.T, err, want error) {
	t.Helper()
	if _, isOpError := errors.AsType[*net.OpError](err); !isOpError || !errors.Is(err, want) {
		t.Errorf("got %v (%T), want a *net.OpError with %v", err, err, want)
	}
}

func mustWrite(t *testing.T, c net.Conn, text string) {
	t.Helper()
	_, err := io.WriteString(c, text)
	must(t, err)
}

func mustRead(t *testing.T, c net.Conn, want string) {
	t.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != want {
		t.Fatalf("read %q, %v; want %q", got, err, want)
	}
}

func readErr(c net.Conn) error {
	_, err := c.Read(make([]byte, 1))
	return err
}

func mustAccept(t *testing.T, ln net.Listener) dial.Socket {
	t.Helper()
	c, err := ln.Accept()
	must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c.(dial.Socket)
}

func loopbackPair(t *testing.T) (client, server dial.Socket) {
	t.Helper()
	ln := Listen(t, "127.0.0.1:0")
	return Dial(t, ln.Addr().String()), mustAccept(t, ln)
}

func testLargeWrite(t *testing.T) {
	client, server := loopbackPair(t)
	if client.LocalAddr().String() != server.RemoteAddr().String() {
		t.Errorf("the client is at %v, but the server sees %v", client.LocalAddr(), server.RemoteAddr())
	}
	sent := bytes.Repeat([]byte("0123456"), BufferBytes)
	written := make(chan error)
	go func() {
		_, err := client.Write(sent)
		written <- errors.Join(err, client.Close())
	}()
	got, err := io.ReadAll(server)
	must(t, errors.Join(err, <-written))
	if !bytes.Equal(got, sent) {
		t.Errorf("received %d bytes that differ from the %d sent", len(got), len(sent))
	}
}

func testHalfClose(t *testing.T) {
	client, server := loopbackPair(t)
	must(t, client.CloseWrite())
	if err := readErr(server); !errors.Is(err, io.EOF) {
		t.Errorf("got %v, want EOF", err)
	}
	mustWrite(t, server, "response")
	mustRead(t, client, "response")
	_, err := client.Write([]byte("x"))
	wantErr(t, err, syscall.EPIPE)
}

func testReset(t *testing.T) {
	client, server := loopbackPair(t)
	mustWrite(t, server, "last words")
	must(t, errors.Join(server.SetLinger(0), server.Close()))
	mustRead(t, client, "last words")
	wantErr(t, readErr(client), syscall.ECONNRESET)
}

func testCloseWithUnreadData(t *testing.T) {
	client, server := loopbackPair(t)
	mustWrite(t, client, "read, unread")
	mustRead(t, server, "read")
	must(t, server.Close())
	wantErr(t, readErr(client), syscall.ECONNRESET)
}

func testWriteToClosedPeer(t *testing.T) {
	client, server := loopbackPair(t)
	must(t, server.Close())
	if err := readErr(client); !errors.Is(err, io.EOF) {
		t.Errorf("got %v, want EOF", err)
	}
	mustWrite(t, client, "provokes a reset")
	nodetest.Eventually(t, "a failed write", func() (bool, string) {
		_, err := client.Write([]byte("x"))
		return errors.Is(err, syscall.EPIPE), "writes succeed"
	})
}

func testDeadlines(t *testing.T) {
	client, server := loopbackPair(t)
	must(t, client.SetDeadline(time.Now().Add(10*time.Millisecond)))
	var err error
	for err == nil { // fills the buffers
		_, err = client.Write(make([]byte, BufferBytes))
	}
	wantErr(t, err, os.ErrDeadlineExceeded)
	wantErr(t, readErr(client), os.ErrDeadlineExceeded)
	must(t, client.SetDeadline(time.Time{}))
	mustWrite(t, server, "late")
	mustRead(t, client, "late")
}

func testCloseEndsRead(t *testing.T) {
	client, _ := loopbackPair(t)
	read := make(chan error)
	go func() { read <- readErr(client) }()
	must(t, client.Close())
	wantErr(t, <-read, net.ErrClosed)
	wantErr(t, client.Close(), net.ErrClosed)
}

func testPorts(t *testing.T) {
	stack, ln := Machine(t).Stack(), Listen(t, "127.0.77.1:0")
	address := ln.Addr().String()
	_, err := stack.Listen(t.Context(), address, dial.NoKeepAlive)
	wantErr(t, err, syscall.EADDRINUSE)
	waiting := Dial(t, address)
	must(t, ln.Close())
	wantErr(t, readErr(waiting), syscall.ECONNRESET)
	_, err = ln.Accept()
	wantErr(t, err, net.ErrClosed)
	_, err = stack.Dial(t.Context(), address, dial.NoKeepAlive)
	wantErr(t, err, syscall.ECONNREFUSED)
}

func testPackets(t *testing.T) {
	open := func() net.PacketConn {
		c, err := Machine(t).Stack().ListenPacket(netip.AddrPortFrom(loopback, 0))
		must(t, err)
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	from, to, buf := open(), open(), make([]byte, 10)
	for _, text := range []string{"one", "two"} {
		_, err := from.WriteTo([]byte(text), to.LocalAddr())
		must(t, err)
		if n, sender, err := to.ReadFrom(buf); err != nil || string(buf[:n]) != text || sender.String() != from.LocalAddr().String() {
			t.Errorf("read %q from %v, %v; want %q from %v", buf[:n], sender, err, text, from.LocalAddr())
		}
	}
	must(t, to.SetDeadline(time.Now().Add(time.Millisecond)))
	_, _, err := to.ReadFrom(buf)
	wantErr(t, err, os.ErrDeadlineExceeded)
}
