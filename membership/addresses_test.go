package membership

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"testing"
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
