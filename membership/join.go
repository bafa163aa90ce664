package membership

import (
	"errors"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
)

// How often nodes are looked for. All nodes of a network look, each for one node
// at a time, so the pause grows with their number: a dead node is dialled about
// once a second by all of them together.
const (
	firstPause = 200 * time.Millisecond // while nobody is found; doubles
	longPause  = 15 * time.Second       // up to this
	minRejoin  = 3 * time.Second        // once someone is found, a second for each member
	maxRejoin  = 30 * time.Second       // but no less often than this

	goneTried   = 8  // nodes that are gone, tried beside the seeds while nobody is found
	joinsAtOnce = 16 // streams dialled at a time
)

// joinLoop looks for nodes for as long as the pool is open: for anyone while
// this node is alone, and then for seeds and failed nodes that are not there,
// one at a time. The second is what heals a network that was cut in two for
// long: the library forgets the dead within a minute.
func (p *Pool) joinLoop() {
	tries := 0
	for {
		alone := p.findNodes(tries)
		last := time.Now()
		if tries++; !alone {
			tries = 0
		}
		if !p.pause(last, tries) {
			return
		}
	}
}

// pause waits until the next try is due and reports false when the pool closes.
// It looks once a second whether this node became alone meanwhile.
func (p *Pool) pause(last time.Time, tries int) bool {
	wait := jitter(min(firstPause<<min(max(tries-1, 0), 10), longPause))
	for {
		p.mu.Lock()
		others := p.table.reachable()
		p.mu.Unlock()
		due := last.Add(wait)
		if others > 0 {
			due = last.Add(jitter(min(max(time.Duration(others+1)*time.Second, minRejoin), maxRejoin)))
		}
		left := min(time.Until(due), time.Second)
		if left <= 0 {
			return p.loops.Err() == nil
		}
		select {
		case <-p.loops.Done():
			return false
		case <-time.After(left):
		}
	}
}

// jitter varies a pause by a quarter either way, so that nodes that were started
// together do not dial together.
func jitter(d time.Duration) time.Duration { return d*3/4 + rand.N(d/2) }

// findNodes makes one try and reports whether this node is alone after it.
func (p *Pool) findNodes(tries int) (alone bool) {
	p.mu.Lock()
	there, gone := p.table.addresses()
	p.mu.Unlock()
	found, problem := resolveSeeds(p.loops, p.transport, p.Addr(), p.config.Seeds)
	targets := missing(append(found, parseAll(gone[:min(len(gone), goneTried)])...), there)
	if len(there) > 0 {
		targets = pick(missing(append(found, parseAll(gone)...), there))
	}
	errs := p.join(targets)
	problem = errors.Join(problem, errors.Join(errs...))

	p.mu.Lock()
	defer p.mu.Unlock()
	p.noteForeignLocked(found, targets, errs)
	reason := ""
	if alone = p.table.reachable() == 0; alone && problem != nil {
		reason = "no other node found: " + plain(problem)
		if len(there) == 0 && tries == 0 {
			p.log.add(slog.LevelInfo, "no other node found yet", slog.String("reason", reason))
		}
	}
	if reason != p.alone {
		p.alone = reason
		p.changedLocked()
	}
	return alone
}

// join does a full exchange with every target, several at a time, and returns
// the error of each. That a target answers does not mean that it takes this node
// in: who is there afterwards is told by the members.
func (p *Pool) join(targets []netip.AddrPort) []error {
	errs := make([]error, len(targets))
	slots := make(chan struct{}, joinsAtOnce)
	var wg sync.WaitGroup
	for i, target := range targets {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			if p.loops.Err() != nil {
				return
			}
			if _, err := p.list.Join([]string{target.String()}); err != nil {
				errs[i] = errors.New(plain(err) + p.transport.notGossip(target.String()))
			}
		})
	}
	wg.Wait()
	return errs
}

// noteForeignLocked records which seeds belong to another network. A seed stays recorded while it
// is briefly unreachable, so that its restart does not change this node's status.
func (p *Pool) noteForeignLocked(seeds, targets []netip.AddrPort, errs []error) {
	if p.foreign == nil {
		p.foreign = make(map[netip.AddrPort]time.Time)
	}
	for i, target := range targets {
		switch {
		// memberlist keeps only the text of a delegate's error.
		case errs[i] != nil && strings.Contains(errs[i].Error(), errOtherNetwork.Error()) && slices.Contains(seeds, target):
			p.foreign[target] = time.Now()
		case errs[i] == nil || time.Since(p.foreign[target]) > keepRefusal:
			delete(p.foreign, target)
		}
	}
	there, _ := p.table.addresses()
	maps.DeleteFunc(p.foreign, func(seed netip.AddrPort, at time.Time) bool {
		return there[seed.String()] || !slices.Contains(seeds, seed) && time.Since(at) > keepRefusal
	})
}

// ForeignSeeds returns the sorted addresses of the seeds that belong to another network.
func (p *Pool) ForeignSeeds() (addresses []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.foreign) == 0 {
		return nil
	}
	there, _ := p.table.addresses()
	for seed := range p.foreign {
		if !there[seed.String()] {
			addresses = append(addresses, seed.String())
		}
	}
	slices.Sort(addresses)
	return addresses
}

// missing returns the targets that are not there, each once.
func missing(targets []netip.AddrPort, there map[string]bool) []netip.AddrPort {
	seen := make(map[netip.AddrPort]bool, len(targets))
	var out []netip.AddrPort
	for _, target := range targets {
		if !there[target.String()] && !seen[target] {
			seen[target] = true
			out = append(out, target)
		}
	}
	return out
}

// pick returns one target at random, or none if there are none.
func pick(targets []netip.AddrPort) []netip.AddrPort {
	if len(targets) == 0 {
		return nil
	}
	i := rand.IntN(len(targets))
	return targets[i : i+1]
}

func parseAll(addresses []string) []netip.AddrPort {
	var out []netip.AddrPort
	for _, address := range addresses {
		if addr, err := netip.ParseAddrPort(address); err == nil {
			out = append(out, addr)
		}
	}
	return out
}
