package wire

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func TestHandshakeRoundTrips(t *testing.T) {
	want := handshake{network: "net", generation: 7, to: "n2", from: "n1"}
	r := bytes.NewReader(append(want.encode(), "rest"...))
	got, err := readHandshake(r)
	if err != nil || got != want {
		t.Fatalf("got %+v, %v; want %+v", got, err, want)
	}
	if rest, _ := io.ReadAll(r); string(rest) != "rest" {
		t.Errorf("%q was left unread", rest)
	}
}

// Nodes of every version must understand each other.
func TestHandshakeIsTheSameInEveryVersion(t *testing.T) {
	got := string(handshake{network: "net", to: "n2", from: "node1"}.encode())
	if want := "BRraft\x01\x03net\x02n2\x05node1"; got != want {
		t.Errorf("the handshake is %q, but other nodes expect %q", got, want)
	}
	got = string(handshake{network: "net", generation: 12, to: "n2", from: "node1"}.encode())
	if want := "BRraft\x01\x06net@12\x02n2\x05node1"; got != want {
		t.Errorf("the handshake of a later generation is %q, but older nodes reject only %q", got, want)
	}
	if replies := []reply{accepted, otherNode, otherNetwork, otherVersion, otherGeneration}; !slices.Equal(replies, []reply{0, 1, 2, 3, 4}) {
		t.Errorf("the reply codes changed to %v", replies)
	}
}

func TestReadHandshakeRejectsInvalidInput(t *testing.T) {
	newer := handshake{to: "n2"}.encode()
	newer[len(handshakeMagic)]++
	for name, c := range map[string]struct {
		sent []byte
		err  error
	}{
		"other protocols":                {[]byte("GET / HTTP/1.1\r\n\r\n"), errNoHandshake},
		"a generation that is no number": {handshake{network: "net@x"}.encode(), errNoHandshake},
		"a newer version":                {newer, errOtherVersion},
		"a handshake cut short":          {handshake{to: "n2"}.encode()[:10], io.ErrUnexpectedEOF},
	} {
		if _, err := readHandshake(bytes.NewReader(c.sent)); !errors.Is(err, c.err) {
			t.Errorf("%s: %v, want %v", name, err, c.err)
		}
	}
}

func FuzzHandshake(f *testing.F) {
	f.Add(handshake{network: "net", to: "n2", from: "n1"}.encode())
	f.Add([]byte("BRraft\x01"))
	f.Fuzz(func(t *testing.T, b []byte) {
		got, err := readHandshake(bytes.NewReader(b))
		if err == nil && !bytes.HasPrefix(b, got.encode()) {
			t.Errorf("%q was read as %+v", b, got)
		}
	})
}

func TestHandshakeReply(t *testing.T) {
	for name, c := range map[string]struct {
		h       handshake
		network string
		want    reply
	}{
		"intended node":                    {handshake{"net", "n2", "n1", 0}, "net", accepted},
		"listener has no network id":       {handshake{"net", "n2", "n1", 0}, "", accepted},
		"dialler has no network id":        {handshake{"", "n2", "n1", 0}, "net", accepted},
		"another node":                     {handshake{"net", "n3", "n1", 0}, "net", otherNode},
		"intended node in another network": {handshake{"old", "n2", "n1", 0}, "net", otherNetwork},
	} {
		if got := c.h.replyFor("n2", c.network); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}

// fixedGeneration is a Generation that never changes.
type fixedGeneration uint64

func (g fixedGeneration) Current() uint64              { return uint64(g) }
func (g fixedGeneration) Admit(generation uint64) bool { return generation == uint64(g) }

func TestOnlyTheSameGenerationConnects(t *testing.T) {
	for _, c := range []struct {
		listener, dialler fixedGeneration
		want              error
	}{{5, 5, nil}, {5, 0, errOtherGeneration}, {0, 5, errOtherGeneration}, {5, 6, errOtherGeneration}} {
		listener, dialler := streams(t, "net")
		listener.generation, dialler.generation = c.listener, c.dialler
		go echo(listener)
		conn, err := dialler.Dial(target("n2", listener.Addr().String()), time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		if c.want == nil { // a rejected connection may be reset if it has unread data
			_, err = conn.Write([]byte{1})
		}
		if err == nil {
			_, err = conn.Read(make([]byte, 1))
		}
		if !errors.Is(err, c.want) {
			t.Errorf("generation %d dials generation %d: %v, want %v", c.dialler, c.listener, err, c.want)
		}
	}
}

// streams returns a listener for node n2 of network "net", and a dialler for node n1.
func streams(t *testing.T, theirNetwork string) (listener, dialler *stream) {
	t.Helper()
	open := func(id, network string) *stream {
		cfg := Config{NodeID: id, Listen: "127.0.0.1:0", Network: nodetest.TCP{}, NetworkID: func() string { return network }, Multiplier: 1, Logger: slog.New(slog.DiscardHandler)}
		s, err := listen(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.Close() })
		return s
	}
	return open("n2", "net"), open("n1", theirNetwork)
}

// echo reads one byte from the first connection and responds with that byte plus one.
func echo(s *stream) {
	c, err := s.Accept()
	if err != nil {
		return
	}
	defer func() { _ = c.Close() }()
	var b [1]byte
	if _, err := io.ReadFull(c, b[:]); err != nil {
		return
	}
	b[0]++
	_, _ = c.Write(b[:])
}

// ask dials the node with the given id and address, sends the byte 1 and returns the response.
func ask(s *stream, id, to string) (byte, error) {
	c, err := s.Dial(target(id, to), time.Second)
	if err != nil {
		return 0, err
	}
	defer func() { _ = c.Close() }()
	if _, err := c.Write([]byte{1}); err != nil {
		return 0, err
	}
	var b [1]byte
	_, err = io.ReadFull(c, b[:])
	return b[0], err
}

func TestConnectionReachesOnlyTheIntendedNode(t *testing.T) {
	for name, c := range map[string]struct {
		id, network string
		want        error
	}{
		"intended node":             {"n2", "net", nil},
		"a network not known yet":   {"n2", "", nil},
		"an address taken over":     {"n9", "net", errOtherNode},
		"a node of another network": {"n2", "old", errOtherNetwork},
	} {
		t.Run(name, func(t *testing.T) {
			listener, dialler := streams(t, c.network)
			done := make(chan struct{})
			go func() { defer close(done); echo(listener) }()
			got, err := ask(dialler, c.id, listener.addr.String())
			if !errors.Is(err, c.want) || err == nil && got != 2 {
				t.Errorf("got %d, %v; want %v", got, err, c.want)
			}
			<-done
		})
	}
}

func TestWithdrawnStreamHasNoConnections(t *testing.T) {
	listener, dialler := streams(t, "net")
	go echo(listener)
	c, err := dialler.Dial(target("n2", listener.addr.String()), time.Second)
	if err != nil {
		t.Fatal(err)
	}
	dialler.withdraw(true)
	if _, err := c.Read(make([]byte, 1)); err == nil {
		t.Error("a connection outlived its stream")
	}
	if _, err := dialler.Dial(target("n2", listener.addr.String()), time.Second); !errors.Is(err, errWithdrawn) {
		t.Errorf("a withdrawn stream dialled: %v", err)
	}
	dialler.withdraw(false)
	go echo(listener)
	if got, err := ask(dialler, "n2", listener.addr.String()); err != nil || got != 2 {
		t.Errorf("after the withdrawal ended: %d, %v", got, err)
	}
}

func TestSilentDiallerIsDisconnected(t *testing.T) {
	listener, _ := streams(t, "net")
	done := make(chan struct{})
	go func() { defer close(done); echo(listener) }()
	c, err := nodetest.TCP{}.Dial(t.Context(), listener.addr.String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	select {
	case <-done:
	case <-ctx.Done():
		t.Error("a silent connection was kept open")
	}
}

func TestAdvertisedNameIsNotResolved(t *testing.T) {
	s, err := listen(t.Context(), Config{NodeID: "n1", Listen: "127.0.0.1:0", Advertise: "n1.example", Network: nodetest.TCP{}, Multiplier: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	if got, want := s.Addr().String()[:len("n1.example:")], "n1.example:"; got != want || s.Addr().String() == "n1.example:0" {
		t.Errorf("the address is %s", s.Addr())
	}
}
