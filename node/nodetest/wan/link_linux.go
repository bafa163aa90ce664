package wan

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// maxInFlight limits the packets on their way in one direction. Further packets wait in the TUN
// device. It is far more than the buffer and the delay of any profile hold.
const maxInFlight = 1 << 14

// Link connects two hosts. Its methods are safe for concurrent use.
type Link struct {
	Centre, Site *Host

	closed    chan struct{}
	closeOnce sync.Once
	loops     sync.WaitGroup

	mu       sync.Mutex // guards the fields below
	up, down *channel
	nat      *nat // at the centre's end; nil without NAT
}

// transit is a packet on its way.
type transit struct {
	packet packet
	due    time.Time
}

// Open creates two hosts and the link between them. The caller must close the link.
func Open(p Profile) (*Link, error) {
	centre, err := openHost(CentreAddress)
	if err != nil {
		return nil, fmt.Errorf("create the centre: %w", err)
	}
	site, err := openHost(SiteAddress)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("create the site: %w", err), centre.close())
	}
	l := &Link{Centre: centre, Site: site, closed: make(chan struct{}), up: newChannel(p, 1), down: newChannel(p, 2)}
	if p.NAT {
		l.nat = newNAT(p.NATIdleTimeout)
	}
	up := make(chan transit, maxInFlight)
	down := make(chan transit, maxInFlight)
	l.loops.Go(func() { l.sendLoop(site, l.up, up) })
	l.loops.Go(func() { l.deliverLoop(centre, l.up, up) })
	l.loops.Go(func() { l.sendLoop(centre, l.down, down) })
	l.loops.Go(func() { l.deliverLoop(site, l.down, down) })
	return l, nil
}

// Close kills the processes that still run on the two hosts, and removes the hosts. Further calls
// do nothing.
func (l *Link) Close() (err error) {
	l.closeOnce.Do(func() {
		close(l.closed)
		err = errors.Join(l.Site.close(), l.Centre.close())
		l.loops.Wait()
	})
	return err
}

// Counts returns the traffic since Open or the last ResetCounts.
func (l *Link) Counts() Counts {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Counts{Up: l.up.traffic, Down: l.down.traffic}
}

// ResetCounts sets the counts to zero.
func (l *Link) ResetCounts() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.up.traffic = Traffic{}
	l.down.traffic = Traffic{}
}

// Silence starts an outage. The link drops all packets, including those on their way, and neither
// host gets an error.
func (l *Link) Silence() { l.setSilent(true) }

// Restore ends an outage.
func (l *Link) Restore() { l.setSilent(false) }

// Rebind gives the site a new public address. Its existing connections stay silent forever, and
// new connections work. Rebind panics if the profile has no NAT.
func (l *Link) Rebind() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.nat == nil {
		panic("wan: Rebind needs a profile with NAT")
	}
	l.nat.rebind()
}

func (l *Link) setSilent(silent bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.up.silent = silent
	l.down.silent = silent
}

// sendLoop queues the packets that a host sends, until the link is closed.
func (l *Link) sendLoop(from *Host, c *channel, queue chan<- transit) {
	defer close(queue)
	buf := make(packet, 1<<16)
	for {
		n, err := from.device.Read(buf)
		if err != nil {
			return
		}
		if due, arrives := l.enter(c, buf[:n]); arrives {
			select {
			case queue <- transit{slices.Clone(buf[:n]), due}:
			case <-l.closed:
				return
			}
		}
	}
}

// deliverLoop passes packets to a host when they are due, until the link is closed.
func (l *Link) deliverLoop(to *Host, c *channel, queue <-chan transit) {
	for t := range queue {
		if wait := time.Until(t.due); wait > 0 {
			select {
			case <-time.After(wait):
			case <-l.closed:
				return
			}
		}
		if l.leave(c, t.packet) {
			_, _ = to.device.Write(t.packet) // a failed write is a lost packet
		}
	}
}

// enter reports whether a packet will reach the other end of c, and when.
func (l *Link) enter(c *channel, p packet) (due time.Time, arrives bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if !p.isIPv4() {
		return time.Time{}, false
	}
	entersNAT := c == l.down && l.nat != nil
	if entersNAT && !l.nat.inbound(p, now) {
		return time.Time{}, false
	}
	return c.send(p, now)
}

// leave reports whether to deliver a packet that has reached the end of c.
func (l *Link) leave(c *channel, p packet) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.silent {
		return false
	}
	return c == l.down || l.nat == nil || l.nat.outbound(p, time.Now())
}
