package compress

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	// SlowRate is the rate in bytes per second below which a link counts as slow. Even a small
	// device compresses faster than that.
	SlowRate = 2 << 20
	// slowFor is how long a link counts as slow after the last measurement.
	slowFor = time.Hour
)

// declineWeight is how many broken negotiations one decline counts as. The first pause after a decline
// thus lasts a quarter of an hour.
const declineWeight = 10

// Peer decides whether the connections to one address are compressed. In mode Auto they are if the
// link is distant or slow. It is safe for concurrent use.
type Peer struct {
	mode    Mode
	distant func() bool
	log     *slog.Logger

	mu          sync.Mutex // guards the fields below
	slowUntil   time.Time
	pausedUntil time.Time
	failures    int  // negotiations that have failed in a row
	declined    bool // the server has declined since it last accepted
}

// NewPeer returns a Peer. distant reports whether the address is known to be beyond the local network,
// and must not block. The Peer logs when the server starts to decline compression.
func NewPeer(mode Mode, distant func() bool, log *slog.Logger) *Peer {
	return &Peer{mode: mode, distant: distant, log: log}
}

// Wrap returns a compressed connection over conn if compression is wanted, and otherwise conn
// itself. conn is new and has completed any TLS handshake.
func (p *Peer) Wrap(conn net.Conn) net.Conn {
	if !p.Wanted() {
		return conn
	}
	return newClientConn(conn, p)
}

// Wanted reports whether a new connection would be compressed. The caller should then stop reusing
// ordinary connections.
func (p *Peer) Wanted() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if p.mode == Never || now.Before(p.pausedUntil) {
		return false
	}
	return p.scarceLocked(now)
}

// Scarce reports whether bytes are worth saving: the link is distant or slow, or the mode is Always. It does not
// depend on whether compression is available.
func (p *Peer) Scarce() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.scarceLocked(time.Now())
}

func (p *Peer) scarceLocked(now time.Time) bool {
	return p.mode == Always || now.Before(p.slowUntil) || p.distant()
}

// RecordSlow records that a body has arrived at less than SlowRate.
func (p *Peer) RecordSlow() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.slowUntil = time.Now().Add(slowFor)
}

func (p *Peer) recordAccepted() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failures = 0
	p.declined = false
}

func (p *Peer) recordDeclined(reason string) {
	p.pause(declineWeight)
	p.mu.Lock()
	first := !p.declined
	p.declined = true
	p.mu.Unlock()
	if first {
		p.log.Info("sending without compression", "reason", reason)
	}
}

// pause turns compression off for a while after a failed negotiation, because every attempt costs a
// connection. It raises the count of failures to at least the given number. Connections that fail
// together count once.
func (p *Peer) pause(least int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if !now.Before(p.pausedUntil) {
		p.failures++
	}
	p.failures = max(p.failures, least)
	p.pausedUntil = now.Add(retry.Unsupported.Delay(p.failures, nil))
}

// Mode says when a sender compresses its connections. The zero value means Auto.
type Mode string

// The modes.
const (
	Auto   Mode = "auto"   // on links that are distant or slow; see [Peer]
	Never  Mode = "never"  // on no link
	Always Mode = "always" // on every link whose collector supports it
)

// ParseMode returns the mode with the given name.
func ParseMode(name string) (Mode, error) {
	switch m := Mode(name); m {
	case Auto, Never, Always:
		return m, nil
	}
	return "", fmt.Errorf("%q is not a compression mode; use auto, never or always", name)
}

// WithRate returns the mode for a sender that is limited to bytesPerSecond, or unlimited if that is
// 0. A low limit turns Auto into Always, because it shows that bandwidth is scarce.
func (m Mode) WithRate(bytesPerSecond int64) Mode {
	if m != Never && bytesPerSecond > 0 && bytesPerSecond < SlowRate {
		return Always
	}
	return m
}

// minWait is how long a body must have kept its reader waiting before the link can count as slow.
// Scheduling delays and a single lost packet take less.
const minWait = 500 * time.Millisecond

// Meter measures the rate at which a request body arrives. The receiver has to measure it, because
// a local proxy or tunnel hides the link from the sender's socket. Only the time within Read
// counts, so the receiver's disk has no effect. A Meter is not safe for concurrent use.
type Meter struct {
	Body io.Reader

	bytes  int64
	waited time.Duration
}

// Read reads from the body.
func (m *Meter) Read(p []byte) (int, error) {
	start := time.Now()
	n, err := m.Body.Read(p)
	m.waited += time.Since(start)
	m.bytes += int64(n)
	return n, err
}

// Slow reports whether the body has arrived at less than SlowRate bytes per second.
func (m *Meter) Slow() bool {
	return m.waited >= minWait && float64(m.bytes) < SlowRate*m.waited.Seconds()
}
