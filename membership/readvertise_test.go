package membership

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// openNamed starts node 3 while its advertised name resolves to ip. It cannot store an incarnation while
// diskFull is set.
func (l *testNetwork) openNamed(ip string, diskFull *atomic.Bool) *Pool {
	l.net.SetName("n3.test", ip)
	return l.open(3, address(3), func(c *Config) {
		incarnation := c.Meta.Incarnation
		c.Advertise = "n3.test"
		c.NextIncarnation = func() (uint64, error) {
			if diskFull.Load() {
				return 0, errors.New("the disk is full")
			}
			incarnation++
			return incarnation, nil
		}
	})
}

func TestStaleAdvertisedAddressIsCorrected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestNetwork(t, address(1))
		var diskFull atomic.Bool
		diskFull.Store(true)
		pools := append(l.form(2), l.openNamed("10.9.9.9", &diskFull))
		l.net.SetName("n3.test", "10.0.3.1")
		time.Sleep(20 * time.Second)
		if n := strings.Count(l.log.String(), "the disk is full"); n != 1 || pools[2].Addr() != "10.9.9.9:10090" {
			t.Errorf("without a stored incarnation: %d warnings, and the address %s", n, pools[2].Addr())
		}

		diskFull.Store(false)
		l.within(time.Minute, "all know the new address", func() bool {
			return allSee(pools, 3) && member(pools[0], 3).Address == address(3) && member(pools[1], 3).Address == address(3)
		})
		time.Sleep(5 * time.Second)
		logged := len(l.log.String())
		pools[2].Update(func(m *Meta) { m.Role = RoleVoter })
		time.Sleep(30 * time.Second)
		if later := l.log.String()[logged:]; later != "" {
			t.Errorf("the network is not quiet:\n%s", later)
		}
		for _, p := range pools {
			if m := member(p, 3); m.Incarnation != 2 || m.Role != RoleVoter || len(p.Refusals()) > 0 {
				t.Errorf("%s sees %+v, and rejects %v", p.Addr(), m, p.Refusals())
			}
		}
	})
}

func TestAdvertisedAddressNeverMovesToAnotherMachine(t *testing.T) {
	for name, ips := range map[string][]string{ // the address at the start, and then the later ones
		"a replacement takes the name": {"10.0.3.1", "10.8.8.8"},
		"the same behind NAT":          {"10.9.9.9", "10.8.8.8"},
		"NAT and a private address":    {"10.9.9.9", "10.0.3.1", "10.9.9.9"},
		"the name is gone":             {"10.9.9.9"},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := newTestNetwork(t)
			p := l.openNamed(ips[0], new(atomic.Bool))
			l.net.SetName("n3.test", ips[1:]...)
			time.Sleep(time.Minute)
			if p.Addr() != ips[0]+":10090" {
				t.Errorf("%s: the node advertises %s", name, p.Addr())
			}
		})
	}
}

func TestMemberThatDiesDuringAnAddressChangeFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestNetwork(t, address(1))
		l.form(1)
		l.net.SetName("n3.test", "10.9.9.9")
		p := l.open(3, address(3), func(c *Config) {
			l.net.Alias("10.9.9.9:10090", address(3))
			c.Advertise = "n3.test"
			c.NextIncarnation = func() (uint64, error) { l.net.Kill(address(1)); return 2, nil }
		})
		l.within(time.Minute, "n1 is alive", func() bool { return state(p, 1) == StateAlive })
		l.net.SetName("n3.test", "10.0.3.1")
		l.within(time.Minute, "n1 has failed", func() bool { return state(p, 1) == StateFailed })
	})
}
