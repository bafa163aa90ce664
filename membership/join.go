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

// Join timing. Each node retries one missing node at a time, and the interval grows with the member
// count. The whole network therefore dials a dead node about once a second.
const (
	firstPause = 200 * time.Millisecond // first retry delay while alone; doubles each time
	longPause  = 15 * time.Second       // maximum retry delay while alone
	minRejoin  = 3 * time.Second        // minimum interval once joined; one second per member
	maxRejoin  = 30 * time.Second       // maximum interval once joined

	goneTried   = 8  // failed or stopped nodes to try along with the seeds while alone
	joinsAtOnce = 16 // maximum concurrent joins
)

// joinLoop looks for nodes while the pool is open. While this node is alone, it tries all seeds and
// some failed nodes. Afterwards it tries one missing seed or failed node at a time. That heals long
// partitions, which memberlist cannot do because it forgets dead nodes within a minute.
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

// pause waits until the next attempt is due. It returns false if the pool closes. Once a second, it
// checks whether this node has become alone, which changes the delay.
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

// jitter varies d by ±25% so that nodes that start together do not dial together.
func jitter(d time.Duration) time.Duration { return d*3/4 + rand.N(d/2) }

// findNodes makes one join attempt and reports whether this node is still alone.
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

// join does a full state exchange with every target, several at a time, and returns one error per
// target. A nil error does not mean that the target admitted this node. Only the member table shows
// that.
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

// missing returns the targets that are not live members, without duplicates.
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
