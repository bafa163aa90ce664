package keyring

import (
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"
)

// scriptedConn is a connection whose peer sends fixed bytes and then closes.
type scriptedConn struct {
	net.Conn
	*bytes.Reader
	written bytes.Buffer
}

func (s *scriptedConn) Read(p []byte) (int, error)       { return s.Reader.Read(p) }
func (s *scriptedConn) Write(p []byte) (int, error)      { return s.written.Write(p) }
func (s *scriptedConn) Close() error                     { return nil }
func (s *scriptedConn) SetDeadline(time.Time) error      { return nil }
func (s *scriptedConn) SetWriteDeadline(time.Time) error { return nil }
func (s *scriptedConn) RemoteAddr() net.Addr             { return hostAddr("10.0.0.1:1") }
func (s *scriptedConn) LocalAddr() net.Addr              { return hostAddr("10.0.0.2:1") }

// hello returns the first message of a TLS client.
func hello(name string) []byte {
	silent := &scriptedConn{Reader: bytes.NewReader(nil)}
	_ = tls.Client(silent, &tls.Config{ServerName: name}).Handshake() // fails, because there is no server
	return silent.written.Bytes()
}

// No input may authenticate an outsider as a member. Plaintext for the API must arrive unchanged.
func FuzzAccept(f *testing.F) {
	first := hello(memberName)
	for _, input := range [][]byte{
		nil, {tlsHandshake}, first, first[:len(first)/2], hello("n1.example.com"), append(bytes.Clone(first), first...),
		[]byte("GET / HTTP/1.1\r\n\r\n"), []byte("BRraft\x01\x00\x00\x00"), {0}, {244, 1}, {sealedPacket},
		[]byte("PRO"), []byte("PROPFIND / HTTP/1.1\r\n"), []byte("\r\nGET"), []byte(proxyV1), []byte(proxyV2),
	} {
		f.Add(input)
	}
	node := NewMember(NewRing(fixedKey(1)), Hosts{Names: []string{"n1"}})
	f.Fuzz(func(t *testing.T, input []byte) {
		if conn, err := node.Accept(&scriptedConn{Reader: bytes.NewReader(input)}, true, false); err == nil {
			t.Errorf("accepted as a member: %T", conn)
		}
		conn, err := node.Accept(&scriptedConn{Reader: bytes.NewReader(input)}, false, false)
		hasHeader := bytes.HasPrefix(input, []byte(proxyV1)) || bytes.HasPrefix(input, []byte(proxyV2))
		if plain := len(input) > 0 && input[0] != tlsHandshake && !hasHeader; (err == nil) != plain {
			t.Fatalf("at the API: %v", err)
		}
		if err != nil {
			return
		}
		if got, err := io.ReadAll(conn); err != nil || !bytes.Equal(got, input) {
			t.Errorf("received %q, %v", got, err)
		}
	})
}

func FuzzOpen(f *testing.F) {
	ring := NewRing(fixedKey(1), fixedKey(2))
	sealed := ring.Seal([]byte("alive n1"), KeyID{})
	other := ring.Seal(nil, fixedKey(2).ID())
	for _, packet := range [][]byte{nil, {sealedPacket}, sealed, other, sealed[:len(sealed)-1], sealed[:PacketOverhead], NewRing(fixedKey(3)).Seal(nil, KeyID{}), []byte("\x00plain")} {
		f.Add(packet)
	}
	f.Fuzz(func(t *testing.T, packet []byte) {
		// A fuzzer cannot seal a packet, so any packet that opens must be a seed.
		if plain, err := ring.Open(bytes.Clone(packet)); err == nil && len(plain) > 0 && string(plain) != "alive n1" {
			t.Errorf("a forged packet opened as %q", plain)
		}
	})
}

func FuzzToken(f *testing.F) {
	ring := NewRing(fixedKey(1))
	now := time.Date(2026, 7, 1, 12, 0, 0, 0, time.UTC)
	token := Token{Scopes: []string{"read", "send:orders"}, Made: now, Expires: now.Add(time.Hour), Holder: "n1"}
	text := ring.Sign(&token, KeyID{})
	head, rest, _ := strings.Cut(text, ".")
	for _, seed := range []string{
		"", ".", "..", "...", text, text + ".", head + ".bnVsbA." + rest, head + ".e30.", "bnVsbA." + rest, strings.ToUpper(text), "e30." + rest,
		NewRing(fixedKey(2)).Sign(&Token{Expires: now}, KeyID{}),
	} {
		f.Add(seed)
	}
	node := NewMember(ring, Hosts{})
	f.Fuzz(func(t *testing.T, text string) {
		// A fuzzer cannot sign a token, so any accepted token must have the seed's scopes.
		if got, err := node.CheckToken(text, now); err == nil && !slices.Equal(got.Scopes, token.Scopes) {
			t.Errorf("a forged token was accepted as %+v", got)
		}
		if _, got, err := FromToken(text); err == nil && got.Expires.IsZero() { // as its holder would read it from a file
			t.Errorf("accepted a token without an expiry: %+v", got)
		}
	})
}
