package keyring

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"time"
)

// clockReading is a member's time, and the local time at which it was received.
type clockReading struct{ member, received time.Time }

// now extrapolates the reading with the monotonic clock, so setting the local clock has no effect.
func (r *clockReading) now() time.Time { return r.member.Add(time.Since(r.received)) }

// SetMemberTime records the current time of a member, which the caller must have authenticated. It
// has no effect on a node that has the network key.
func (i *Identity) SetMemberTime(t time.Time) {
	if i.Ring() == nil {
		i.memberTime.Store(&clockReading{t, time.Now()})
	}
}

// Now returns the time by which tokens and certificates are verified: the later of the local time
// and the members' time. The clock of a small device may have stood still while it was switched off.
// Since Now is never earlier than the local clock, it cannot prolong a token or a certificate.
func (i *Identity) Now() time.Time {
	now := time.Now().Round(0) // compare the wall clocks
	if r := i.memberTime.Load(); r != nil && r.now().After(now) {
		return r.now().Round(0)
	}
	return now
}

// ClockWarning returns a warning that names both clocks if the local clock differs from the members'
// clock by more than the tolerated skew. Otherwise it returns "".
func (i *Identity) ClockWarning() string {
	r := i.memberTime.Load()
	if r == nil || time.Now().Round(0).Sub(r.now()).Abs() <= clockLeeway {
		return ""
	}
	return fmt.Sprintf("the clock of this node shows %s, but the clock of its server shows %s; correct the wrong clock",
		formatTime(time.Now()), formatTime(r.now()))
}

// errOwnExpired is returned when the peer rejects this node's certificate as expired or not yet
// valid. TLS has one alert for both.
var errOwnExpired = errors.New("this node's certificate is not valid at the time on the peer's clock")

// isExpiryAlert reports whether the peer sent the TLS alert certificate_expired. crypto/tls does not
// export the type of a received alert.
func isExpiryAlert(err error) bool {
	remote, ok := errors.AsType[*net.OpError](err)
	return ok && remote.Op == "remote error" && remote.Err.Error() == "tls: expired certificate"
}

// ownCertificateExpired advances Now past the end of a certificate that a member has rejected as
// expired. The next connection then presents only the token, and learns the member's exact time.
// Otherwise a device with a slow clock would present that certificate forever.
func (i *Identity) ownCertificateExpired(own *x509.Certificate) {
	if !i.Now().After(own.NotAfter) {
		i.SetMemberTime(own.NotAfter.Add(time.Second))
	}
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }
