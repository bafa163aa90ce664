package config

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// fakeStack is a machine that reaches its peers from 192.0.2.1, and has its default route on 198.51.100.1.
type fakeStack struct {
	dial.Stack
	names map[string]string
}

func newFakeStack() fakeStack {
	return fakeStack{names: map[string]string{
		"own": "192.0.2.1", "debian": "127.0.1.1", "peer": "192.0.2.2", "all": "192.0.2.1 192.0.2.2", "nat": "203.0.113.1",
		"192.0.2.1": "192.0.2.1", "192.0.2.2": "192.0.2.2",
	}}
}

func (s fakeStack) Lookup(_ context.Context, host string) (found []net.IPAddr, _ error) {
	for ip := range strings.FieldsSeq(s.names[host]) {
		found = append(found, net.IPAddr{IP: net.ParseIP(ip)})
	}
	if found == nil {
		return nil, errors.New("no such host")
	}
	return found, nil
}

func (fakeStack) Addrs() []netip.Addr {
	return []netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("198.51.100.1")}
}
func (s fakeStack) SourceAddr(netip.AddrPort) (netip.Addr, error) { return s.Addrs()[0], nil }
func (s fakeStack) DefaultAddr() (netip.Addr, error)              { return s.Addrs()[1], nil }

func mustLoadOn(t *testing.T, stack fakeStack, join, settings string) Config {
	t.Helper()
	dir := configDir(t)
	if err := os.WriteFile(filepath.Join(dir, "key"), []byte(keyring.NewKey(time.Now()).Secret()), 0o600); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, "c.yaml")
	mustWrite(t, file, "collectors: [ { cluster: c, spool: in } ]\n"+settings)
	c, err := loadFrom(origin{system: message.Unix, machine: dial.NewMachine(stack)}, file, noEnv, Overrides{Join: &join}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

const withKey = "network: { key_file: key }\n"

func TestAddressesAreDerivedFromJoin(t *testing.T) {
	const (
		loopback = "127.0.0.1:10088 127.0.0.1:10089 127.0.0.1:10090 127.0.0.1 as "
		open     = ":10088 :10089 :10090 0.0.0.0 as "
	)
	for name, tc := range map[string]struct{ join, settings, want string }{
		"own name":                    {"peer,own", withKey, open + "own"},
		"own name on loopback":        {"peer,debian", withKey, open + "debian"},
		"own name behind NAT":         {"peer,nat", withKey + "name: nat", open + "nat"},
		"own address":                 {"192.0.2.2,192.0.2.1", withKey, open + "192.0.2.1"},
		"not listed":                  {"peer", withKey, open + "192.0.2.1"},
		"one name for all":            {"all", withKey, open + "192.0.2.1"},
		"peer not in DNS yet":         {"later,own", withKey, open + "own"},
		"nothing in DNS yet":          {"later", withKey, open + "198.51.100.1"},
		"given advertise":             {"peer,own", withKey + "advertise: nat", open + "nat"},
		"given ports":                 {"peer", withKey + "raft: ':1'\ngossip: ':2'", ":10088 :1 :2 0.0.0.0 as 192.0.2.1"},
		"given interface":             {"peer", withKey + "gossip: own:2", "own:10088 own:10089 own:2 own as own"},
		"given default":               {"peer,own", withKey + "http: 127.0.0.1:10088", "127.0.0.1" + open + "own"},
		"given raft and gossip":       {"peer", withKey + "raft: own:1\ngossip: own:2", "127.0.0.1:10088 own:1 own:2 127.0.0.1 as "},
		"given loopback":              {"peer", withKey + "gossip: 127.0.0.1:10090", loopback},
		"no network key":              {"peer,own", "", loopback},
		"insecure":                    {"peer,own", withKey + "insecure: true", loopback},
		"no join":                     {"", withKey, loopback},
		"peer on loopback":            {"127.0.0.1:2,later", withKey, loopback},
		"peers by names of this host": {"debian:2,own:3", withKey, loopback},
	} {
		t.Run(name, func(t *testing.T) {
			c := mustLoadOn(t, newFakeStack(), tc.join, tc.settings)
			if got := fmt.Sprintf("%s %s %s %s as %s", c.HTTP, c.Raft, c.Gossip, c.Collectors[0].Address, c.Advertise); got != tc.want {
				t.Errorf("got %q, want %q", got, tc.want)
			}
		})
	}
}

func TestJoinHasADefaultPort(t *testing.T) {
	got := mustLoadOn(t, newFakeStack(), "a,b:1,fd00::1,[fd00::2]", "").Network.Join
	if want := []string{"a:10090", "b:1", "[fd00::1]:10090", "[fd00::2]:10090"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestReloadKeepsTheAddressesWhileDNSFails(t *testing.T) {
	stack := newFakeStack()
	open, local := mustLoadOn(t, stack, "peer,own", withKey), mustLoadOn(t, stack, "debian:2", withKey)
	clear(stack.names)
	if next, err := open.Again(); err != nil || len(Differences(open, next)) > 0 {
		t.Errorf("got the changes %v, %v", Differences(open, next), err)
	}
	if next, err := local.Again(); err != nil || len(SpoolDifferences(local, next)) > 0 {
		t.Errorf("got the changes %v, %v", SpoolDifferences(local, next), err)
	}
}
