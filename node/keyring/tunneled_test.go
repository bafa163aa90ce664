package keyring

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// dialOver returns a Dialer that returns conn.
func dialOver(conn net.Conn) Dialer {
	return func(context.Context) (net.Conn, error) { return conn, nil }
}

// outerState returns the state of a connection from one node to another, which has the certificate name name.
func outerState(t *testing.T, from, to *Identity, name string) tls.ConnectionState {
	t.Helper()
	address := listenAs(t, to)
	conn, err := from.Dial(t.Context(), address, name, false, func(ctx context.Context) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "tcp", address)
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn.(dial.Secured).ConnectionState()
}

func TestThreatOuterConnectionStandsOnlyForAMember(t *testing.T) {
	ring := NewRing(newKey())
	site, _ := newClient(t, ring)
	neighbor, neighborID := newClient(t, ring)
	stranger := NewMember(NewRing(newKey()), Hosts{})
	toMember := outerState(t, site, NewMember(ring, Hosts{}), memberName)
	for name, c := range map[string]struct {
		outer  tls.ConnectionState
		wanted string
		err    error
	}{
		"a member for its own inbox":  {toMember, memberName, nil},
		"a member for a site's inbox": {toMember, NameOf(neighborID), errOtherNode},
		"a site":                      {outerState(t, site, neighbor, NameOf(neighborID)), memberName, errOtherNode},
		"a member of another network": {outerState(t, stranger, stranger, memberName), memberName, errOtherNode},
		"no verified certificate":     {tls.ConnectionState{PeerCertificates: toMember.PeerCertificates}, memberName, errOtherNode},
	} {
		near, far := net.Pipe()
		conn, err := site.Dial(t.Context(), "inbox:1", c.wanted, false, dialOver(&dial.Enclosed{Conn: near, Outer: c.outer}))
		if !errors.Is(err, c.err) {
			t.Fatalf("%s: got %v, want %v", name, err, c.err)
		}
		if err == nil {
			_ = conn.Close()
		}
		if sent, _ := io.ReadAll(far); len(sent) > 0 {
			t.Errorf("%s: sent %q", name, sent)
		}
	}
}

func TestThreatRemovingKeyCutsAnEnclosedTunnel(t *testing.T) {
	ring := NewRing(newKey())
	g := NewGuard(NewMember(ring, Hosts{}), Rules{}, nil, slog.New(slog.DiscardHandler))
	near, far := net.Pipe()
	conn, err := g.DialNamed(t.Context(), "inbox:1", memberName, dialOver(&dial.Enclosed{Conn: near, Outer: outerState(t, g.Identity, g.Identity, memberName)}))
	if err != nil || !g.MayReuse(conn) {
		t.Fatalf("the connection is not usable: %v", err)
	}
	g.Use(NewRing(newKey()))
	if _, err := far.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("got %v, want the end of the connection", err)
	}
}

// recordingConn records the size of each write.
type recordingConn struct {
	net.Conn
	writes []int
}

func (c *recordingConn) Write(p []byte) (int, error) {
	c.writes = append(c.writes, len(p))
	return c.Conn.Write(p)
}

func (c *recordingConn) NetConn() net.Conn { return c.Conn }

func TestInnerRecordFitsOneOuterRecord(t *testing.T) {
	member := NewMember(NewRing(newKey()), Hosts{})
	near, far := connected(t)
	data := make([]byte, 256<<10) // crypto/tls starts with small records
	_, _ = rand.Read(data)
	received := make(chan []byte, 1)
	go func() {
		defer close(received)
		if conn, err := member.Accept(far, true, false); err == nil {
			all, _ := io.ReadAll(conn)
			received <- all
		}
	}()
	outer := &recordingConn{Conn: near}
	conn, err := member.Dial(t.Context(), "inbox:1", memberName, false, dialOver(dial.Through(outer, dial.Relay{Address: "inbox:1", Reports: true})))
	if err != nil {
		t.Fatal(err)
	}
	if n, err := conn.Write(data); n != len(data) || err != nil {
		t.Fatalf("wrote %d bytes, %v", n, err)
	}
	if largest := slices.Max(outer.writes); largest > 16<<10 {
		t.Errorf("a record has %d bytes", largest)
	}
	if err := near.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(<-received, data) {
		t.Error("the data has changed")
	}
}
