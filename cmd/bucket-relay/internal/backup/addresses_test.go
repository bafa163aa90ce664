package backup

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/config"
)

// fakeMachine has the address 192.0.2.1, and resolves the names in the map.
type fakeMachine map[string][]string

func (fakeMachine) Addrs() []netip.Addr { return []netip.Addr{netip.MustParseAddr("192.0.2.1")} }

func (m fakeMachine) LookupHost(_ context.Context, host string) ([]string, error) {
	if m[host] == nil {
		return nil, errors.New("no such host")
	}
	return m[host], nil
}

func TestAdvertisedAddressOfAnotherMachineIsNoticed(t *testing.T) {
	m := fakeMachine{"own": {"2001:db8::1", "192.0.2.1"}, "hostname": {"127.0.1.1"}, "lost": {"192.0.2.2"}}
	for advertise, want := range map[string]string{
		"": "<nil>", "192.0.2.1": "<nil>", "localhost": "<nil>", "own": "<nil>", "hostname": "<nil>",
		"192.0.2.2": "192.0.2.2, which is not an address of this machine",
		"lost":      "lost, which resolves to 192.0.2.2",
		"unknown":   "unknown, which this machine cannot resolve",
	} {
		if err := CheckAdvertised(t.Context(), m, config.Config{Advertise: advertise, HTTP: ":10088"}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got %v, want %q", advertise, err, want)
		}
	}
}
