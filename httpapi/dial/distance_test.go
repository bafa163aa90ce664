package dial

import (
	"context"
	"errors"
	"io"
	"net"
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
