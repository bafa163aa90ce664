package keyring

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// standstill is how far the local clock is behind the members' clock in these tests.
const standstill = 6 * 7 * 24 * time.Hour

// clientAt returns a client node whose certificate was issued at the given time, for a token that
// outlasts the test.
func clientAt(t *testing.T, ring *Ring, issued time.Time) (*Identity, ClientKey) {
	t.Helper()
	token := Token{Scopes: []string{"collect:c", "send:c"}, Expires: time.Now().AddDate(1, 0, 0)}
	text, key, client := ring.Sign(&token, KeyID{}), NewClientKey(), new(Identity)
	credentials, err := ring.Issue(key.Public(), token, issued)
	if err == nil {
		_, err = client.UseToken(text, key, credentials)
	}
	if err != nil {
		t.Fatal(err)
	}
	return client, key
}

// The device's certificate has expired while it was switched off, but its clock does not show that.
func TestDeviceWithSlowClockStopsPresentingItsExpiredCertificate(t *testing.T) {
	ring := NewRing(fixedKey(1))
	member := NewMember(ring, Hosts{})
	member.memberTime.Store(&clockReading{time.Now().Add(standstill), time.Now()})
	device, _ := clientAt(t, ring, time.Now())
	if _, dialled, accepted := exchange(t, device, member, memberName, false, false); !errors.Is(dialled, errOwnExpired) || !errors.Is(accepted, ErrCertificateExpired) {
		t.Fatalf("first connection: %v, %v; want a rejection of the certificate", dialled, accepted)
	}
	if peer, dialled, accepted := exchange(t, device, member, memberName, false, false); dialled != nil || accepted != nil || peer != (Peer{}) {
		t.Errorf("second connection: %v, %v, identified as %+v; want a connection without a certificate", dialled, accepted, peer)
	}
}

func TestDeviceWithSlowClockExchangesFilesWithOtherClientNodes(t *testing.T) {
	ring, now := NewRing(fixedKey(1)), time.Now().Add(standstill)
	device, deviceKey := clientAt(t, ring, now)
	other, otherKey := clientAt(t, ring, now)
	connect := func(when string) {
		t.Helper()
		if _, dialled, accepted := exchange(t, device, other, NameOf(otherKey.ID()), false, false); dialled != nil || accepted != nil {
			t.Errorf("sending %s: %v, %v", when, dialled, accepted)
		}
		if peer, dialled, accepted := exchange(t, other, device, NameOf(deviceKey.ID()), false, false); dialled != nil || accepted != nil || peer.Client != otherKey.ID() {
			t.Errorf("receiving %s: %v, %v, identified as %+v", when, dialled, accepted, peer)
		}
	}
	connect("before a member has responded")

	// A saved certificate may be backdated by only a day.
	other.state.Load().own.Certificate = ring.sign(leaf{names: []string{NameOf(otherKey.ID())}, from: now.Add(-24 * time.Hour), until: now.Add(time.Hour)}, &otherKey.private.PublicKey)
	device.SetMemberTime(now)
	connect("with such a certificate")
}

func TestThreatSlowClockDoesNotProlongCertificates(t *testing.T) {
	ring, now := NewRing(fixedKey(1)), time.Now().Add(standstill)
	device, _ := clientAt(t, ring, now)
	expired, key := clientAt(t, ring, time.Now())
	device.SetMemberTime(now)
	if _, dialled, _ := exchange(t, device, expired, NameOf(key.ID()), false, false); !errors.Is(dialled, ErrCertificateExpired) {
		t.Errorf("got %v, want ErrEnded", dialled)
	}
	if device.SetMemberTime(time.Now().Add(-standstill)); time.Since(device.Now()) > time.Minute {
		t.Errorf("a member's time set the clock back to %v", device.Now())
	}
	member := NewMember(ring, Hosts{})
	if member.SetMemberTime(now); time.Until(member.Now()) > time.Minute {
		t.Errorf("a member adopted the time %v", member.Now())
	}
}

func TestClockWarningNamesBothClocks(t *testing.T) {
	device, _ := clientAt(t, NewRing(fixedKey(1)), time.Now())
	if device.SetMemberTime(time.Now().Add(time.Minute)); device.ClockWarning() != "" {
		t.Errorf("a tolerated skew: %s", device.ClockWarning())
	}
	device.SetMemberTime(time.Date(2100, 1, 2, 3, 0, 0, 0, time.UTC))
	if got := device.ClockWarning(); !strings.Contains(got, "this node shows 20") || !strings.Contains(got, "server shows 2100-01-02T03:") {
		t.Errorf("got %q", got)
	}
}
