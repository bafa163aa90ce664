package tunnel

import (
	"context"
	"slices"
)

// Selector chooses the gateways of a site. Its methods are safe for concurrent use.
type Selector interface {
	// Selected returns the https URLs of the gateways to use, and a channel that is closed when they change.
	Selected() ([]string, <-chan struct{})
	// Record records the result of an attempt to open a tunnel. It must not block.
	Record(server string, err error)
}

// fixedGateways is a Selector that never changes.
type fixedGateways []string

func (f fixedGateways) Selected() ([]string, <-chan struct{}) { return f, nil }
func (fixedGateways) Record(string, error)                    {}

// Run keeps a connection parked at every selected gateway until ctx ends. It then closes all tunnels and waits
// for them. Run may be called once.
func (s *Site) Run(ctx context.Context) {
	defer s.running.Wait()
	for ctx.Err() == nil {
		servers, changed := s.cfg.Selector.Selected()
		for _, l := range s.setLinks(servers) {
			if l.retire == nil {
				l.start(ctx)
			}
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-s.stateChanged:
		}
	}
}

// setLinks returns a link for each server, and retires all others. An open tunnel stays until a selected one is open,
// so that the site is reachable during the change.
func (s *Site) setLinks(servers []string) []*gatewayLink {
	s.mu.Lock()
	defer s.mu.Unlock()
	var next []*gatewayLink
	for _, server := range servers {
		if i := slices.IndexFunc(s.links, func(l *gatewayLink) bool { return l.server == server }); i >= 0 {
			next = append(next, s.links[i])
		} else {
			next = append(next, &gatewayLink{site: s, server: server, err: ErrConnecting})
		}
	}
	reachable := slices.ContainsFunc(next, (*gatewayLink).isOpen)
	for _, l := range s.links {
		switch {
		case slices.Contains(next, l) || l.retire == nil:
		case l.isOpen() && !reachable:
			next = append(next, l)
		default:
			l.retire()
		}
	}
	s.links = next
	return next
}

// start parks connections until ctx ends or the link is retired. Connections in use end only with ctx.
func (l *gatewayLink) start(ctx context.Context) {
	parking, retire := context.WithCancel(ctx)
	l.life = ctx
	l.retire = retire
	l.site.running.Go(func() { l.keepLoop(parking) })
}

func (l *gatewayLink) isOpen() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err == nil
}
