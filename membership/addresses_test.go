package membership

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Debian and Ubuntu write the host's own name into /etc/hosts as 127.0.1.1. Other nodes would dial
// themselves if a node advertised that address.
func TestLoopbackNameIsNotAdvertised(t *testing.T) {
	names := map[string]string{"n1": "127.0.1.1", "n2": "10.0.0.2", "n3": "10.0.0.3", "here": "127.0.0.1", "both": "127.0.1.1 10.9.9.9", "dns": "10.0.0.1"}
	const own, route = "192.168.7.1", "10.0.0.1"
	for what, tc := range map[string]struct {
		listen, name, seeds string
		lost                bool // the machine has no other address
		want, problem       string
	}{
		"route to the seeds":                    {":", "n1", "n1 n2 n3", false, route, "n1 resolves to the loopback address 127.0.1.1 on this machine"},
		"seeds do not resolve yet":              {":", "n1", "n1 n8 n9", false, own, "n1 resolves to the loopback address 127.0.1.1"},
		"first node without seeds":              {":", "n1", "", false, own, "n1 resolves to the loopback address 127.0.1.1"},
		"first node with itself as seed":        {":", "n1", "n1", false, own, "n1 resolves to the loopback address 127.0.1.1"},
		"a listener on one address":             {"10.0.0.7", "n1", "n2", false, "10.0.0.7", "n1 resolves to the loopback address 127.0.1.1"},
		"a name with another address":           {":", "both", "n2", false, "10.9.9.9", ""},
		"a name that others can use":            {":", "dns", "n2", false, "10.0.0.1", ""},
		"IP address is used unchanged":          {":", "127.0.0.1", "n2", false, "127.0.0.1", ""},
		"a network on loopback":                 {":", "n1", "n1 here:1 127.0.0.1:2", false, "127.0.1.1", ""},
		"a listener on loopback":                {"127.0.0.1", "n1", "n2", false, "127.0.1.1", ""},
		"no other address, and peers elsewhere": {":", "n1", "n2", true, "", "set advertise to the IP address"},
		"no other address and no seeds":         {":", "n1", "", true, "127.0.1.1", ""},
	} {
		t.Run(what, func(t *testing.T) {
			s := &sockets{listenAddr: netip.MustParseAddrPort(strings.Replace(tc.listen, ":", "0.0.0.0", 1) + ":10090")}
			s.stack = routingStack{names: names, own: own, route: route, lost: tc.lost}
			got, err := advertise(t.Context(), s, tc.name, strings.Fields(tc.seeds), nil)
			if got != tc.want || (err != nil) != (tc.problem != "") || err != nil && !strings.Contains(err.Error(), tc.problem) {
				t.Errorf("got %q, %v; want %q, %q", got, err, tc.want, tc.problem)
			}
		})
	}
}

// The first member has no seeds, and may share a private network with the others beside its default route.
func TestRouteToAKnownMemberPrecedesTheDefaultRoute(t *testing.T) {
	const public, private = "198.51.100.1", "10.0.0.1"
	s := &sockets{listenAddr: netip.MustParseAddrPort("0.0.0.0:10090")}
	s.stack = routingStack{names: map[string]string{"n1": "127.0.1.1", "n2": "10.0.0.2"}, own: public, route: private}
	for _, name := range []string{"n1", "unknown", ""} {
		for peers, want := range map[string]string{"": public, "n1": public, "n1 n2": private} {
			if got, _ := advertise(t.Context(), s, name, nil, strings.Fields(peers)); got != want {
				t.Errorf("name %q, peers %q: got %q, want %s", name, peers, got, want)
			}
		}
	}
}

// routingStack is a Stack that has only names and routes.
type routingStack struct {
	Stack
	names      map[string]string // the addresses of each name, separated by spaces
	own, route string
	lost       bool // the machine has no network
}

func (r routingStack) Lookup(_ context.Context, host string) (ips []net.IPAddr, _ error) {
	for ip := range strings.FieldsSeq(r.names[host]) {
		ips = append(ips, net.IPAddr{IP: net.ParseIP(ip)})
	}
	if ips == nil {
		return nil, errors.New("no such host")
	}
	return ips, nil
}

func (r routingStack) Addrs() []netip.Addr                           { return nil }
func (r routingStack) DefaultAddr() (netip.Addr, error)              { return r.unlessLost(r.own) }
func (r routingStack) SourceAddr(netip.AddrPort) (netip.Addr, error) { return r.unlessLost(r.route) }

func (r routingStack) unlessLost(ip string) (netip.Addr, error) {
	if r.lost {
		return netip.Addr{}, errors.New("network is unreachable")
	}
	return netip.MustParseAddr(ip), nil
}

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
