package dial

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

func TestOneSlowHandshakeDoesNotMakeALANDistant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lan := estimate{}.add(Measurement{RoundTrip: time.Millisecond, Near: true})
		delayed := Measurement{RoundTrip: congested / 2}
		if lan.add(delayed).Distant() {
			t.Error("one delayed handshake made the peer distant")
		}
		if !lan.add(Measurement{RoundTrip: congested}).Distant() {
			t.Error("the peer is still near after a move to a slow link")
		}
		<-time.After(nearFor)
		if !lan.add(delayed).Distant() {
			t.Error("an old measurement keeps the peer near")
		}
	})
}

type gatewayError struct{ error }

func (gatewayError) Connected() bool { return true }

func TestErrorsSayHowFarADialGot(t *testing.T) {
	refused := errors.New("refused")
	for name, c := range map[string]struct {
		took              time.Duration
		cause             error
		nearby, connected bool
	}{
		"on the LAN":         {nearRoundTrip / 2, refused, true, false},
		"at a distant host":  {nearRoundTrip, refused, false, false},
		"behind the gateway": {time.Second, gatewayError{refused}, false, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			_, err := Route(func(context.Context, Dialer, string) (net.Conn, error) {
				<-time.After(c.took)
				return nil, &net.OpError{Op: "dial", Net: "tcp", Err: c.cause}
			}).Dial(t.Context(), Dialer{}, "a:1")
			if FailedNearby(err) != c.nearby || Connected(err) != c.connected || Cause(err) != "refused" {
				t.Errorf("%s: nearby %v, connected %v, cause %q", name, FailedNearby(err), Connected(err), Cause(err))
			}
		})
	}
	if !Connected(io.EOF) {
		t.Error("a connection that the peer closed does not count as opened")
	}
}

var hostA = netip.MustParseAddr("192.0.2.1")

func TestConnectTimeout(t *testing.T) {
	t.Parallel()
	const base, ms = 500 * time.Millisecond, time.Millisecond
	sample := func(p *paths, to netip.Addr, least, smoothed time.Duration) {
		p.recordSample(to, Measurement{RoundTrip: least, Near: isNear(to, least)}, smoothed)
	}
	for name, c := range map[string]struct {
		before   func(p *paths)
		expiries int
		want     time.Duration
	}{
		"nothing known":           {func(*paths) {}, 0, base},
		"doubles after expiries":  {func(*paths) {}, 3, 8 * base},
		"doubling ends":           {func(*paths) {}, 1000, maxLengthened},
		"LAN":                     {func(p *paths) { sample(p, hostA, ms, ms) }, 5, base},
		"LAN host may be far now": {func(p *paths) { sample(p, hostA, ms, ms) }, nearRetries - 1, maxLengthened},
		"satellite":               {func(p *paths) { sample(p, hostA, 600*ms, 600*ms) }, 0, base + 2400*ms + maxResendTime},
		"behind our own queue":    {func(p *paths) { sample(p, hostA, 50*ms, 3050*ms) }, 0, base + 4*3050*ms + maxResendTime},
		"the queue has drained": {func(p *paths) {
			sample(p, hostA, 50*ms, 3050*ms)
			<-time.After(time.Minute)
		}, 0, base + 44*50*ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := new(paths)
			c.before(p)
			if got := p.connectTimeout(hostA, base, c.expiries); got != c.want {
				t.Errorf("%s: got %v, want %v", name, got, c.want)
			}
		})
	}
}

func TestConcurrentExpiriesCountOnce(t *testing.T) {
	t.Parallel()
	p, to := new(paths), netip.AddrPortFrom(hostA, 1)
	for range 30 {
		p.recordExpiry(to, 0)
	}
	if got := p.expiries(to); got != 1 {
		t.Errorf("%d expiries, want 1", got)
	}
	if p.recordConnect("a:1", to); p.expiries(to) != 0 {
		t.Error("a successful connect did not reset the expiries")
	}
}
