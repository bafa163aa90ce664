package membership

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/goleak"

	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// openOnSockets opens a pool on sockets.
func openOnSockets(t *testing.T, i int, listen string, change func(*Config)) *Pool {
	t.Helper()
	c := Config{Meta: testMeta(i), Stack: simnet.Machine(t).Stack(), Listen: listen}
	if change != nil {
		change(&c)
	}
	p, err := Open(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return p
}

// awaitChange waits until cond is true, in real time. It checks cond after each change of p.
func awaitChange(t *testing.T, p *Pool, what string, cond func() bool) time.Duration {
	t.Helper()
	began := time.Now()
	limit := time.After(time.Minute)
	for {
		changed := p.Changed()
		if cond() {
			return time.Since(began)
		}
		select {
		case <-changed:
		case <-limit:
			t.Fatalf("not within a minute: %s; members %+v, refusals %+v, reason %q", what, p.Members(), p.Refusals(), p.Reason())
		}
	}
}

// noLeaks checks for leaked goroutines when the test ends. Call it first.
func noLeaks(t *testing.T) {
	t.Helper()
	ignore := goleak.IgnoreCurrent()
	t.Cleanup(func() {
		var err error
		for limit := time.Now().Add(10 * time.Second); time.Now().Before(limit); {
			if err = goleak.Find(ignore); err == nil { // waits half a second, but memberlist's last probe may take two
				return
			}
		}
		t.Error(err)
	})
}

func TestNodesOnSocketsJoinAndStop(t *testing.T) {
	noLeaks(t)
	a := openOnSockets(t, 1, "127.0.1.1:0", nil)
	b := openOnSockets(t, 2, "127.0.1.2:0", func(c *Config) { c.Seeds = []string{a.Addr()} })
	c := openOnSockets(t, 3, "0.0.0.0:0", func(c *Config) { c.Seeds, c.Advertise = []string{b.Addr()}, "localhost" })
	if host, port, _ := net.SplitHostPort(c.Addr()); host != "127.0.0.1" || port == "0" {
		t.Errorf("advertises %s, want the address of localhost", c.Addr())
	}
	for _, p := range []*Pool{a, b, c} {
		awaitChange(t, p, "three", func() bool { return alive(p) == 3 })
	}
	b.Update(func(m *Meta) { m.Role = RoleVoter })
	awaitChange(t, a, "the role", func() bool { return member(a, 2).Role == RoleVoter })
	if err := b.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	awaitChange(t, a, "the stop", func() bool { return state(a, 2) == StateLeft && member(a, 2).Intent == IntentStop })
	if _, err := Open(t.Context(), Config{Meta: testMeta(4), Stack: simnet.Machine(t).Stack(), Listen: a.Addr()}); err == nil {
		t.Error("two pools opened the same port")
	}
}

func TestARestartOnSocketsIsSeen(t *testing.T) {
	noLeaks(t)
	a := openOnSockets(t, 1, "127.0.2.1:0", nil)
	b := openOnSockets(t, 2, "127.0.2.2:0", func(c *Config) { c.Seeds = []string{a.Addr()} })
	awaitChange(t, a, "two", func() bool { return state(a, 2) == StateAlive })
	if err := b.transport.Shutdown(); err != nil { // like kill -9, without an announcement
		t.Fatal(err)
	}
	began := time.Now()
	openOnSockets(t, 2, "127.0.2.3:0", func(c *Config) { c.Meta.Incarnation, c.Seeds = 2, []string{a.Addr()} })
	awaitChange(t, a, "the new incarnation", func() bool { return member(a, 2).Incarnation == 2 })
	t.Logf("seen %v after it was started", time.Since(began)) // the in-memory test enforces the limit of one second
}

// A peer that accepts a stream and never responds must not block Close.
func TestCloseCutsAStreamThatHangs(t *testing.T) {
	noLeaks(t)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	taken := make(chan net.Conn, 16)
	go func() {
		for {
			conn, err := silent.Accept()
			if err != nil {
				close(taken)
				return
			}
			taken <- conn
		}
	}()
	p := openOnSockets(t, 1, "127.0.0.1:0", func(c *Config) { c.Seeds = []string{silent.Addr().String()} })
	conn := <-taken
	if _, err := io.ReadFull(conn, make([]byte, 16)); err != nil { // the state exchange has begun
		t.Error(err)
	}
	began := time.Now()
	if err := p.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(began); took > streamTimeout*9/10 {
		t.Errorf("Close took %v", took)
	}
	_ = conn.Close()
	_ = silent.Close()
	for conn := range taken {
		_ = conn.Close()
	}
}

func TestOpenRejectsInvalidConfig(t *testing.T) {
	noLeaks(t)
	good := Config{Meta: testMeta(1), Stack: simnet.Machine(t).Stack(), Listen: "127.0.0.1:0"}
	for name, c := range map[string]struct {
		change func(*Config)
		want   string
	}{
		"no node id":                    {func(c *Config) { c.Meta.NodeID = "" }, "node id"},
		"no listen address":             {func(c *Config) { c.Listen = "" }, "listen address"},
		"a port out of range":           {func(c *Config) { c.Listen = "127.0.0.1:99999" }, "port"},
		"malformed seed":                {func(c *Config) { c.Seeds = []string{"a:b:c:"} }, "seed"},
		"an empty seed":                 {func(c *Config) { c.Seeds = []string{""} }, "seed"},
		"unspecified advertise address": {func(c *Config) { c.Advertise = "0.0.0.0" }, "advertise"},
		"unknown interface":             {func(c *Config) { c.Listen = "[fe80::1%none]:0" }, "listen on"},
	} {
		t.Run(name, func(t *testing.T) {
			config := good
			c.change(&config)
			p, err := Open(t.Context(), config)
			if err == nil {
				t.Fatal(p.Close(t.Context()), "opened")
			}
			if !strings.Contains(err.Error(), c.want) {
				t.Errorf("%v: does not mention %q", err, c.want)
			}
		})
	}
	t.Run("all problems at once", func(t *testing.T) {
		_, err := Open(t.Context(), Config{Advertise: "::", Seeds: []string{""}})
		for _, want := range []error{ErrMeta, ErrAdvertise} {
			if !errors.Is(err, want) {
				t.Errorf("%v is missing in %v", want, err)
			}
		}
	})
}

// A seed that is the node's own address is skipped, whatever its form.
func TestOwnAddressIsSkippedAsSeed(t *testing.T) {
	noLeaks(t)
	p := openOnSockets(t, 1, "127.0.3.1:0", func(c *Config) { c.Advertise = "127.0.3.2" }) // as behind a NAT
	_, port, _ := net.SplitHostPort(p.Addr())
	found, err := resolveSeeds(t.Context(), p.transport, p.Addr(), []string{"127.0.3.1:" + port, p.Addr(), "127.0.3.3:" + port, "127.0.3.1:1"})
	if err != nil || len(found) != 2 {
		t.Errorf("got %v, %v; want the last two", found, err)
	}
}

func TestIsOwn(t *testing.T) {
	bound := &sockets{listenAddr: netip.MustParseAddrPort("127.0.0.1:10090")}
	every := &sockets{stack: simnet.Machine(t).Stack(), listenAddr: netip.MustParseAddrPort("0.0.0.0:10090")}
	for addr, want := range map[string][2]bool{
		"127.0.0.1:10090": {true, true},
		"127.0.0.2:10090": {false, true},
		"127.0.0.1:10091": {false, false},
		"192.0.2.1:10090": {false, false},
	} {
		at := netip.MustParseAddrPort(addr)
		if got := [2]bool{bound.isOwn(at), every.isOwn(at)}; got != want {
			t.Errorf("%s: got %v, want %v", addr, got, want)
		}
	}
}

func TestSplitPort(t *testing.T) {
	for in, want := range map[string]struct {
		host string
		port int
	}{
		"n1": {"n1", 10090}, "n1:7": {"n1", 7}, "::1": {"::1", 10090}, "[::1]:7": {"::1", 7}, "10.0.0.1": {"10.0.0.1", 10090},
	} {
		if host, port, err := splitPort(in, DefaultPort); err != nil || host != want.host || port != want.port {
			t.Errorf("%s: got %s %d %v", in, host, port, err)
		}
	}
}

func TestWrongSeedPortIsDistinguishedFromDownSeed(t *testing.T) {
	noLeaks(t)
	hangsUp := func(conn net.Conn) { _, _ = conn.Read(make([]byte, 1)) } // as raft does
	for what, c := range map[string]struct {
		answer func(net.Conn) // nil: no listener
		want   bool
	}{
		"nobody":                {nil, false},
		"raft or a closed node": {hangsUp, true},
		"http":                  {func(conn net.Conn) { hangsUp(conn); _, _ = io.WriteString(conn, "HTTP/1.1 400 Bad Request\r\n\r\n") }, true},
	} {
		t.Run(what, func(t *testing.T) {
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = ln.Close() }()
			if c.answer == nil {
				_ = ln.Close()
			}
			go func() {
				for {
					conn, err := ln.Accept()
					if err != nil {
						return
					}
					c.answer(conn)
					_ = conn.Close()
				}
			}()
			p := openOnSockets(t, 1, "127.0.0.1:0", func(c *Config) { c.Seeds = []string{ln.Addr().String()} })
			awaitChange(t, p, "a reason", func() bool { return p.Reason() != "" })
			if got := strings.Contains(p.Reason(), "gossip port, 10090 by default"); got != c.want {
				t.Errorf("unexpected port advice in %q", p.Reason())
			}
			if got := strings.Contains(p.Reason(), "see network.key_file"); got != strings.Contains(what, "closed") {
				t.Errorf("unexpected network key advice in %q", p.Reason())
			}
		})
	}
}

// openTransport listens on a free port of an address.
func openTransport(t *testing.T, ip string) *sockets {
	t.Helper()
	s, err := openSockets(t.Context(), simnet.Machine(t).Stack(), net.JoinHostPort(ip, "0"), nil, newLogQueue(nil).library())
	if err != nil {
		t.Skipf("this machine has no %s: %v", ip, err)
	}
	t.Cleanup(func() { _ = s.Shutdown() })
	return s
}

func TestPacketsArriveAsTheyWereSent(t *testing.T) {
	for name, c := range map[string]struct{ from, listen, to, seen string }{
		"IPv4":               {"127.0.5.1", "127.0.5.2", "127.0.5.2", "127.0.5.1"},
		"IPv6":               {"::1", "::1", "::1", "::1"},
		"to every address":   {"127.0.5.1", "0.0.0.0", "127.0.5.3", "127.0.5.1"},
		"from every address": {"0.0.0.0", "127.0.5.2", "127.0.5.2", "127.0.0.1"},
		"mapped":             {"127.0.5.1", "127.0.5.2", "::ffff:127.0.5.2", "127.0.5.1"},
		"by name":            {"127.0.5.1", "127.0.0.1", "localhost", "127.0.5.1"},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := openTransport(t, c.from), openTransport(t, c.listen)
			to := net.JoinHostPort(c.to, strconv.Itoa(int(b.listenAddr.Port())))
			sent := [][]byte{[]byte("first"), bytes.Repeat([]byte("x"), 60000), []byte("last")}
			for _, data := range sent {
				if _, err := a.WriteTo(data, to); err != nil {
					t.Fatal(err)
				}
			}
			var kept []*memberlist.Packet // keep all packets, to detect a reused buffer
			for range sent {
				select {
				case p := <-b.PacketCh():
					kept = append(kept, p)
				case <-time.After(time.Minute):
					t.Fatal("no packet arrived")
				}
			}
			want := net.JoinHostPort(c.seen, strconv.Itoa(int(a.listenAddr.Port())))
			for i, p := range kept {
				if !bytes.Equal(p.Buf, sent[i]) || p.From.String() != want || cap(p.Buf) > 2*len(p.Buf)+64 {
					t.Errorf("%d: %d bytes of %d kept, from %s, want %d from %s", i, len(p.Buf), cap(p.Buf), p.From, len(sent[i]), want)
				}
			}
		})
	}
}

func TestPacketThatCannotBeSentIsAnError(t *testing.T) {
	four := openTransport(t, "127.0.5.1")
	for name, to := range map[string]string{
		"another family": "[::1]:7",
		"no address":     "127.0.0.1",
	} {
		if _, err := four.WriteTo([]byte("x"), to); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
	if _, err := four.WriteTo(make([]byte, maxPacket), "127.0.5.2:7"); err == nil {
		t.Error("too long: no error")
	}
	if err := four.Shutdown(); err != nil {
		t.Error(err)
	}
	if _, err := four.WriteTo([]byte("x"), "127.0.5.2:7"); !errors.Is(err, net.ErrClosed) {
		t.Errorf("closed: %v", err)
	}
}

func TestShutdownDoesNotWaitForPacketReader(t *testing.T) {
	s := openTransport(t, "127.0.5.1")
	for range 10 {
		if _, err := s.WriteTo([]byte("x"), s.listenAddr.String()); err != nil {
			t.Fatal(err)
		}
	}
	<-s.PacketCh() // the remaining packets are never read
	if err := s.Shutdown(); err != nil {
		t.Error(err)
	}
}

// sealedBy is a fake Security that seals a packet by prepending one byte.
type sealedBy byte

func (sealedBy) ListenMembers(ln net.Listener) net.Listener { return ln }

func (sealedBy) DialMember(ctx context.Context, _ string, dial func(context.Context) (net.Conn, error)) (net.Conn, error) {
	return dial(ctx)
}

func (s sealedBy) SealFor(packet []byte, _ netip.AddrPort) []byte {
	return append([]byte{byte(s)}, packet...)
}

func (s sealedBy) OpenFrom(packet []byte, _ netip.AddrPort) ([]byte, bool) {
	return packet[1:], packet[0] == byte(s)
}

func TestThreatGossipAcceptsAndSendsOnlySealedPackets(t *testing.T) {
	open := func(security Security) *sockets {
		s, err := openSockets(t.Context(), simnet.Machine(t).Stack(), "127.0.0.1:0", security, newLogQueue(nil).library())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.Shutdown() })
		return s
	}
	member, outsider := open(sealedBy('m')), open(nil)
	for _, from := range []*sockets{outsider, member} {
		if _, err := from.WriteTo([]byte("alive"), member.listenAddr.String()); err != nil {
			t.Fatal(err)
		}
	}
	if p := <-member.PacketCh(); p.From.String() != member.listenAddr.String() || string(p.Buf) != "alive" {
		t.Errorf("got %q from %v", p.Buf, p.From)
	}
	if _, err := member.WriteTo([]byte("alive"), outsider.listenAddr.String()); err != nil {
		t.Fatal(err)
	}
	if p := <-outsider.PacketCh(); string(p.Buf) != "malive" {
		t.Errorf("an outsider received %q, want a sealed packet", p.Buf)
	}
}
