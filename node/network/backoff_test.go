package network

import (
	"errors"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

var errRefused = &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}

// attemptsUntil continues a backoff for the duration of an outage. It returns the number of attempts
// and the last pause.
func attemptsUntil(b *backoff, isClient bool, err error, outage time.Duration) (attempts int, pause time.Duration) {
	for ; outage > 0; outage -= pause {
		attempts, pause = attempts+1, b.next(pauseLimit(isClient, err))
	}
	return attempts, pause
}

func TestBackoffDependsOnOutageAndCost(t *testing.T) {
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		isClient bool
		err      error
		outage   time.Duration
		attempts int
		pause    time.Duration
	}{
		"short outage":   {true, errRefused, 45 * time.Second, 15, shortPause},
		"unreachable":    {true, errRefused, day, 1500, 68 * time.Second},
		"rejected token": {true, httpapi.ErrNoToken, day, 90, 34 * time.Minute},
		"conflict":       {true, httpapi.ErrConflict, day, 17300, claimLifetime / 2},
		"member":         {false, errRefused, day, 17300, shortPause},
	} {
		if attempts, pause := attemptsUntil(new(backoff), c.isClient, c.err, c.outage); attempts > c.attempts || pause > c.pause {
			t.Errorf("%s: %d attempts and a pause of %v, want at most %d and %v", name, attempts, pause, c.attempts, c.pause)
		}
	}
}

// A vehicle's link returns after a day, and the first handshake breaks.
func TestBackoffStaysShortWhenALinkReturns(t *testing.T) {
	var b backoff
	attemptsUntil(&b, true, errRefused, 24*time.Hour)
	if pause := b.next(pauseLimit(true, syscall.ECONNRESET)); pause > shortPause {
		t.Errorf("paused for %v", pause)
	}
}

func TestPauseAfterFailuresAtSeveralServers(t *testing.T) {
	noTunnel := unsentError{errors.New("no tunnel")}
	for _, c := range []struct {
		first, second error
		want          time.Duration
	}{
		{errRefused, errRefused, unreachablePause},
		{errRefused, noTunnel, unreachablePause},
		{errRefused, httpapi.ErrNoToken, rejectedPause},
		{errRefused, httpapi.ErrConflict, shortPause},
		{syscall.ECONNRESET, httpapi.ErrConflict, shortPause},
		{syscall.ECONNRESET, httpapi.ErrNoLeader, unavailablePause},
	} {
		err := serverErrors{errors.Join(c.first, c.second), []error{c.first, c.second}}
		if got := pauseLimit(true, err); got != c.want {
			t.Errorf("%v, then %v: got %v, want %v", c.first, c.second, got, c.want)
		}
	}
}
