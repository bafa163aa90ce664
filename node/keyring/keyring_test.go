package keyring

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// fixedKey returns a deterministic network key. All versions must derive the same values from it.
func fixedKey(b byte) Key {
	k := Key{created: 1_800_000_000 + int64(b)}
	for i := range k.secret {
		k.secret[i] = b + byte(i)
	}
	return k
}

// newKey returns a network key that is newer than all earlier ones.
func newKey() Key { return NewKey(time.Unix(1_800_000_000+made.Add(1), 0)) }

var made atomic.Int64

func TestDerivationsNeverChange(t *testing.T) {
	k := fixedKey(1)
	for what, pair := range map[string][2]string{
		"text":   {k.Secret(), "brk1-aebagbafaydqqcikbmga2dqpcaireeyuculbogazdinryhi6d4qaa22j2ia6odje"},
		"id":     {k.ID().String(), "k:fbf7f4c8"},
		"gossip": {fmt.Sprintf("%x", k.derive("gossip", 32)), "9af16ac0f75fd4e4e7506f7eb9549b567ddc3b2cc24732c57ba56cb206256ce4"},
		"ca":     {fmt.Sprintf("%x", subjectKeyID(&caKey(k).PublicKey)), "08d774982eea88bf2b0ca106a29b43e45c2325e0"},
		"token":  {fmt.Sprintf("%x", k.derive("token", 32)), "e70ec50b084d764070f240fb6af1e0e859a7751554521fee68ec06b5c8cbb57c"},
	} {
		if pair[0] != pair[1] {
			t.Errorf("%s = %s, want %s", what, pair[0], pair[1])
		}
	}
}

func TestKeyFiles(t *testing.T) {
	a, b := fixedKey(1), fixedKey(2)
	for name, c := range map[string]struct {
		text string
		want []KeyID
		err  error
	}{
		"one":                              {a.Secret() + "\n", []KeyID{a.ID()}, nil},
		"two keys with comments and CRLF":  {"# old\r\n" + a.Secret() + "\r\n\r\n  " + strings.ToUpper(b.Secret()) + "  ", []KeyID{b.ID(), a.ID()}, nil},
		"duplicate key":                    {a.Secret() + "\n" + a.Secret(), []KeyID{a.ID()}, nil},
		"empty":                            {"\n# nothing\n", nil, ErrNoKey},
		"a passphrase":                     {"correct horse battery staple", nil, ErrNoKey},
		"a letter is missing":              {a.Secret()[:68], nil, ErrMistyped},
		"a character outside the alphabet": {strings.Replace(a.Secret(), "aeba", "ae1a", 1), nil, ErrMistyped},
	} {
		r, err := ParseRing(c.text)
		if !errors.Is(err, c.err) || c.err != nil && (r != nil || strings.Contains(err.Error(), "horse")) {
			t.Errorf("%s: error %v, want %v", name, err, c.err)
			continue
		}
		if c.err == nil && fmt.Sprint(r.IDs()) != fmt.Sprint(c.want) {
			t.Errorf("%s: keys %v, want %v", name, r.IDs(), c.want)
		}
	}
}

func TestOneWrongCharacterIsFound(t *testing.T) {
	text := newKey().Secret()
	passed := 0
	for at := len(keyPrefix); at < len(text); at++ {
		for _, c := range "abcdefghijklmnopqrstuvwxyz234567" {
			wrong := text[:at] + string(c) + text[at+1:]
			if _, err := ParseKey(wrong); err == nil && wrong != text {
				passed++
			}
		}
	}
	if passed > 0 {
		t.Errorf("%d of 1,984 mistyped network keys were accepted", passed)
	}
}

func TestThreatFormattingDoesNotRevealKey(t *testing.T) {
	k := newKey()
	var log bytes.Buffer
	slog.New(slog.NewJSONHandler(&log, nil)).Info("json", "key", k)
	slog.New(slog.NewTextHandler(&log, nil)).Info("text", "key", k)
	fmt.Fprintf(&log, "%v %+v %#v %s", k, k, k, struct{ K Key }{k})
	if strings.Contains(log.String(), k.Secret()[5:20]) || strings.Contains(log.String(), fmt.Sprint(k.secret[:4])[1:]) ||
		strings.Contains(log.String(), fmt.Sprintf("%#v", k.secret[:4])) {
		t.Errorf("the output reveals the network key: %s", log.String())
	}
}

func TestThreatFormattingDoesNotRevealRing(t *testing.T) {
	r := NewRing(newKey())
	if got, want := fmt.Sprintf("%v %+v %#v", r, r, r), r.String(); got != want+" "+want+" "+want || len(want) != len("[k:7f3a91c2]") {
		t.Errorf("the ring is formatted as %s", got)
	}
}

func TestThreatPackets(t *testing.T) {
	a, b, c := newKey(), newKey(), newKey()
	packet := []byte("alive n1")
	open := func(r *Ring, sealed []byte) string {
		plain, err := r.Open(bytes.Clone(sealed))
		if err != nil {
			return err.Error()
		}
		return string(plain)
	}
	both := NewRing(a, b)
	if got := open(both, NewRing(a).Seal(packet, KeyID{})); got != "alive n1" {
		t.Errorf("sealed with the first key: %s", got)
	}
	if got := open(NewRing(b), both.Seal(packet, b.ID())); got != "alive n1" {
		t.Errorf("sealed for a peer with only the second network key: %s", got)
	}
	sealed := both.Seal(packet, KeyID{})
	if len(sealed) != len(packet)+PacketOverhead || bytes.Contains(sealed, packet) {
		t.Errorf("sealed packet %x", sealed)
	}
	if got := open(NewRing(c), sealed); got != ErrPacket.Error() {
		t.Errorf("opened with another key: %s", got)
	}
	for i := range sealed {
		changed := bytes.Clone(sealed)
		changed[i] ^= 1
		if got := open(both, changed); got != ErrPacket.Error() {
			t.Errorf("byte %d changed: %s", i, got)
		}
		if got := open(both, sealed[:i]); got != ErrPacket.Error() {
			t.Errorf("cut after %d bytes: %s", i, got)
		}
	}
}

// exchange makes from dial to and send one byte. It returns the peer that to identified, and the
// error of each side.
func exchange(t *testing.T, from, to *Identity, name string, members, plain bool) (peer Peer, dialled, accepted error) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ln.Close() }() // a second Close is harmless
	served := make(chan struct{})
	go func() {
		defer close(served)
		for range 2 { // the second connection is the fallback to plaintext
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			if to == nil { // a node without a network key
				first := make([]byte, 1)
				if _, err = io.ReadFull(conn, first); err == nil && first[0] != tlsHandshake {
					_, accepted = conn.Write(first)
				}
				_ = conn.Close()
				continue
			}
			_ = conn.SetDeadline(time.Now().Add(5 * time.Second))
			secured, err := to.Accept(conn, members, plain)
			if accepted = err; err != nil {
				_ = conn.Close()
				return
			}
			if c, ok := secured.(interface{ ConnectionState() tls.ConnectionState }); ok {
				state := c.ConnectionState()
				peer = to.PeerOf(&state)
			}
			echo := make([]byte, 1)
			if _, err := io.ReadFull(secured, echo); err == nil {
				_, _ = secured.Write(echo)
			}
			_ = secured.Close()
			return
		}
	}()
	dial := func(ctx context.Context) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "tcp", ln.Addr().String())
	}
	var conn net.Conn
	if from == nil {
		conn, err = dial(t.Context())
	} else {
		conn, err = from.Dial(t.Context(), ln.Addr().String(), name, plain, dial)
	}
	if err == nil {
		if _, err = conn.Write([]byte("x")); err == nil {
			_, err = io.ReadFull(conn, make([]byte, 1))
		}
		_ = conn.Close()
	}
	_ = ln.Close()
	<-served
	return peer, err, accepted
}

func TestThreatHandshakeOutcomes(t *testing.T) {
	a, b := newKey(), newKey()
	member := func(keys ...Key) *Identity { return NewMember(NewRing(keys...), Hosts{}) }
	token := Token{Scopes: []string{"collect:c1"}, Expires: time.Now().Add(time.Hour)}
	holder, _, err := FromToken(NewRing(a).Sign(&token, KeyID{}))
	if err != nil {
		t.Fatal(err)
	}
	client, id := newClient(t, NewRing(a))
	other := NewClientKey().ID()
	for name, c := range map[string]struct {
		from, to       *Identity
		name           string
		members, plain bool
		dialled        error // nil: success
		accepted       error
		peer           Peer
	}{
		"members of one key":                 {member(a), member(a), memberName, true, false, nil, nil, Peer{Member: true}},
		"the new key beside the old":         {member(a, b), member(b), memberName, true, false, nil, nil, Peer{Member: true}},
		"the old key beside the new":         {member(a), member(b, a), memberName, true, false, nil, nil, Peer{Member: true}},
		"both keys in different order":       {member(b, a), member(a, b), memberName, true, false, nil, nil, Peer{Member: true}},
		"another key":                        {member(b), member(a), memberName, true, false, ErrOtherKey, ErrOtherKey, Peer{}},
		"a token among members":              {holder, member(a), memberName, true, false, ErrOtherKey, errAny, Peer{}},
		"a client node among members":        {client, member(a), memberName, true, false, ErrOtherKey, ErrPeerHasNoKey, Peer{}},
		"a token at the API":                 {holder, member(a), memberName, false, false, nil, nil, Peer{}},
		"a client node at the API":           {client, member(a), memberName, false, false, nil, nil, Peer{Client: id}},
		"a member at a client node":          {member(a), client, NameOf(id), false, false, nil, nil, Peer{Member: true}},
		"a client node in place of another":  {member(a), client, NameOf(other), false, false, errAny, errAny, Peer{}},
		"a client node in place of a member": {member(a), client, memberName, false, false, errAny, errAny, Peer{}},
		"plaintext from an outsider":         {nil, member(a), "", true, false, errAny, ErrPlain, Peer{}},
		"plain, while it is allowed":         {nil, member(a), "", true, true, nil, nil, Peer{}},
		"plain, to the API":                  {nil, member(a), "", false, false, nil, nil, Peer{}},
		"a keyless node":                     {member(a), nil, memberName, true, false, ErrPlain, nil, Peer{}},
		"a keyless node, while allowed":      {member(a), nil, memberName, true, true, nil, nil, Peer{}},
		"both with a key, while allowed":     {member(a), member(a), memberName, true, true, nil, nil, Peer{Member: true}},
		"another key, plain being allowed":   {member(a), member(b), memberName, true, true, ErrOtherKey, errAny, Peer{}},
	} {
		t.Run(name, func(t *testing.T) {
			peer, dialled, accepted := exchange(t, c.from, c.to, c.name, c.members, c.plain)
			if !matches(dialled, c.dialled) {
				t.Errorf("the dialler got %v, want %v", dialled, c.dialled)
			}
			if !matches(accepted, c.accepted) {
				t.Errorf("the listener got %v, want %v", accepted, c.accepted)
			}
			if peer != c.peer {
				t.Errorf("the peer is %+v, want %+v", peer, c.peer)
			}
		})
	}
}

var errAny = errors.New("any error")

func matches(got, want error) bool {
	if errors.Is(want, errAny) {
		return got != nil
	}
	return errors.Is(got, want)
}

// newClient returns a client node with a certificate, and its id.
func newClient(t *testing.T, r *Ring) (*Identity, string) {
	t.Helper()
	key := NewClientKey()
	token := Token{Scopes: []string{"collect:c1"}, Expires: time.Now().Add(time.Hour)}
	text := r.Sign(&token, KeyID{})
	c, err := r.Issue(key.Public(), token, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	i := new(Identity)
	if _, err := i.UseToken(text, key, c); err != nil {
		t.Fatal(err)
	}
	return i, key.ID()
}

// An attacker with a stolen network key also has the cross-certificates that nodes have presented.
func TestThreatStolenKeyIsUselessAfterRotation(t *testing.T) {
	stolen, next := newKey(), newKey()
	for _, both := range []*Ring{NewRing(stolen, next), NewRing(next, stolen)} {
		thief := NewMember(NewRing(stolen), Hosts{})
		s := thief.state.Load()
		s.own.Certificate = append(s.own.Certificate, both.chain()...)
		for _, m := range both.keys { // the attacker trusts every CA
			s.roots.AddCert(m.ca.cert)
		}
		peer, _, accepted := exchange(t, thief, NewMember(NewRing(next), Hosts{}), memberName, true, false)
		if !errors.Is(accepted, ErrOtherKey) || peer.Member {
			t.Errorf("a removed network key was accepted: %v, %+v", accepted, peer)
		}
	}
}

func TestThreatRemovedKeyIsNoLongerTrusted(t *testing.T) {
	a, b := newKey(), newKey()
	old := NewMember(NewRing(a), Hosts{})
	node := NewMember(NewRing(a, b), Hosts{})
	left, right := connected(t)
	go func() { // ends when the connection is closed
		config := &tls.Config{ServerName: memberName, RootCAs: old.state.Load().roots, Certificates: []tls.Certificate{*old.state.Load().own}}
		_ = tls.Client(left, config).HandshakeContext(t.Context())
	}()
	conn, err := node.Accept(right, true, false)
	if err != nil {
		t.Fatal(err)
	}
	state := conn.(*tlsConn).ConnectionState()
	if !node.PeerOf(&state).Member {
		t.Fatal("a member is not identified as a member")
	}
	node.Use(NewRing(b))
	if got := node.PeerOf(&state); got != (Peer{}) {
		t.Errorf("after its key was removed the peer is %+v", got)
	}
}

func TestTokens(t *testing.T) {
	a, b := newKey(), newKey()
	now := time.Date(2026, 7, 1, 12, 0, 0, 0, time.UTC)
	made := Token{Scopes: []string{"send:orders", "read"}, Made: now, Expires: now.Add(time.Hour)}
	text := NewRing(a, b).Sign(&made, b.ID())
	node := NewMember(NewRing(a, b), Hosts{})
	got, err := node.CheckToken(text, now)
	if err != nil || fmt.Sprint(got) != fmt.Sprint(made) || len(got.ID) != 16 {
		t.Errorf("the token is %v, %v; want %v", got, err, made)
	}
	for scope, want := range map[string]bool{"send:orders": true, "send:other": false, "read": true, "admin": false, "collect:orders": false, "send:": false} {
		if got.May(scope) != want {
			t.Errorf("May(%q) = %v", scope, !want)
		}
	}
	if all := (Token{Scopes: []string{"send:*"}}); !all.May("send:orders") || all.May("collect:orders") || all.May("read") {
		t.Error("send:* must allow sending to every cluster and nothing else")
	}
	if _, err := node.CheckToken(text, now.Add(time.Hour+4*time.Minute)); err != nil {
		t.Errorf("four minutes after the expiry, within the clock leeway: %v", err)
	}
	if _, err := node.CheckToken(text, now.Add(time.Hour+6*time.Minute)); !errors.Is(err, ErrTokenExpired) || !strings.Contains(err.Error(), "13:00:00Z") {
		t.Errorf("after the expiry: %v", err)
	}
	node.Use(NewRing(a))
	if _, err := node.CheckToken(text, now); !errors.Is(err, ErrTokenKey) {
		t.Errorf("after its network key was removed: %v", err)
	}
}

func TestThreatForgedTokens(t *testing.T) {
	r := NewRing(fixedKey(1))
	node := NewMember(r, Hosts{})
	token := Token{Scopes: []string{"admin"}, Expires: time.Now().Add(time.Hour)}
	text := r.Sign(&token, KeyID{})
	parts := strings.Split(text, ".")
	for name, forged := range map[string]string{
		"no signature":         parts[0] + "." + parts[1] + ".",
		"algorithm none":       "eyJhbGciOiJub25lIn0." + parts[1] + ".",
		"a signature of HS256": "eyJhbGciOiJIUzI1NiIsImtpZCI6Ims6MDAwMDAwMDAifQ." + parts[1] + "." + parts[2],
		"a letter more":        text + "A",
		"an empty text":        "",
		"a changed scope":      parts[0] + "." + strings.Replace(parts[1], parts[1][10:12], "AA", 1) + "." + parts[2],
	} {
		if _, err := node.CheckToken(forged, time.Now()); err == nil {
			t.Errorf("%s: the forged token was accepted", name)
		}
	}
	endless := Token{Scopes: []string{"read"}}
	if _, err := node.CheckToken(r.Sign(&endless, KeyID{}), time.Now()); err == nil {
		t.Error("a token without an expiry was accepted")
	}
}

func TestBrowsersAndCurl(t *testing.T) {
	r := NewRing(newKey())
	node := NewMember(r, Hosts{Names: []string{"n1", "localhost"}, Addresses: []net.IP{net.IPv4(127, 0, 0, 1)}})
	for name, ok := range map[string]bool{"n1": true, "N1.example.com": true, "127.0.0.1": true, "localhost": true, "n2": false, "n10": false} {
		left, right := connected(t)
		go func() { _, _ = node.Accept(right, false, false) }() // the client sees any error
		client := tls.Client(left, &tls.Config{ServerName: name, RootCAs: r.roots()})
		if err := client.HandshakeContext(t.Context()); (err == nil) != ok {
			t.Errorf("a browser that requests the name %s: %v", name, err)
		}
		if ok {
			if from := client.ConnectionState().PeerCertificates[0]; from.NotAfter.After(time.Now().Add(825 * 24 * time.Hour)) {
				t.Errorf("valid until %s, which browsers reject", from.NotAfter)
			}
		}
	}
}

// connected returns both ends of a connection that is closed when the test ends.
func connected(t *testing.T) (dialled, accepted net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ln.Close() }() // accepted connections stay open
	if dialled, err = net.Dial("tcp", ln.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if accepted, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = dialled.Close(), accepted.Close() })
	return dialled, accepted
}

func TestThreatSilentOutsiderDoesNotBlockMembers(t *testing.T) {
	r := NewRing(newKey())
	node, refused := NewMember(r, Hosts{}), make(chan error, 10)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := node.Listen(ln, true, func() bool { return false }, func(_ net.Conn, err error) { refused <- err })
	dial := func(ctx context.Context) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "tcp", ln.Addr().String())
	}
	silent, err := dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = silent.Close() }()
	go func() { _, _ = node.Dial(t.Context(), "", memberName, false, dial) }() // accepted below, or the test fails
	conn, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	_ = conn.Close()
	if len(refused) > 0 {
		t.Error("the member was accepted only after the silent connection timed out")
	}
	if err := l.Close(); err != nil {
		t.Errorf("close: %v", err)
	}
	if err := <-refused; err == nil {
		t.Error("the silent connection was rejected without a reason")
	}
	if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept after Close: %v", err)
	}
}

// Thousands of handshakes can be pending at the same time.
func TestThreatHandshakeSizeIsLimited(t *testing.T) {
	node := NewMember(NewRing(newKey()), Hosts{})
	outsider := NewRing(newKey()).issue(leaf{names: []string{memberName}, from: validFrom, until: validUntil})
	for range 300 {
		outsider.Certificate = append(outsider.Certificate, outsider.Certificate[0])
	}
	for _, members := range []bool{true, false} {
		left, right := connected(t)
		config := &tls.Config{ServerName: memberName, InsecureSkipVerify: true}
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return outsider, nil }
		go func() { _ = tls.Client(left, config).HandshakeContext(t.Context()) }() // the server rejects it
		if _, err := node.Accept(right, members, false); !errors.Is(err, errHandshakeTooLarge) {
			t.Errorf("members only = %v: %v", members, err)
		}
	}
}

func TestThreatOneAddressCannotFillAListener(t *testing.T) {
	l := &Listener{pending: make(map[net.Conn]string)}
	for range maxFromHost {
		if err := l.addPending(&fromHost{host: "10.0.0.1:1"}); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.addPending(&fromHost{host: "10.0.0.1:2"}); !errors.Is(err, errTooManyPending) {
		t.Errorf("one more from the same address: %v", err)
	}
	if err := l.addPending(&fromHost{host: "10.0.0.2:1"}); err != nil {
		t.Errorf("another address: %v", err)
	}
}

// fromHost is a connection that implements only its addresses.
type fromHost struct {
	net.Conn
	host string
}

func (f *fromHost) RemoteAddr() net.Addr { return hostAddr(f.host) }
func (f *fromHost) LocalAddr() net.Addr  { return hostAddr("10.0.0.9:1") }

type hostAddr string

func (hostAddr) Network() string  { return "tcp" }
func (a hostAddr) String() string { return string(a) }
