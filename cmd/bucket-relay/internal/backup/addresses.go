package backup

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
)

// lookupTimeout limits the wait for DNS.
const lookupTimeout = 3 * time.Second

// Machine knows its own addresses, and resolves names.
type Machine interface {
	Addrs() []netip.Addr
	LookupHost(ctx context.Context, host string) ([]string, error)
}

// CheckAdvertised returns an error unless a member's advertised host leads to an address of the machine. The error is
// only a hint, because a machine cannot see the NAT in front of it.
func CheckAdvertised(ctx context.Context, m Machine, cfg config.Config) error {
	host := cmp.Or(cfg.Advertised(cfg.HTTP), cfg.Advertised(cfg.Raft))
	isOwn := func(address string) bool {
		ip, _ := netip.ParseAddr(address) // an invalid address matches nothing
		isSame := func(own netip.Addr) bool { return own.Unmap().WithZone("") == ip.Unmap().WithZone("") }
		return config.IsLoopback(address) || slices.ContainsFunc(m.Addrs(), isSame)
	}
	if host == "" || isOwn(host) {
		return nil
	}
	if _, err := netip.ParseAddr(host); err == nil {
		return fmt.Errorf("the member advertises %s, which is not an address of this machine", host)
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addresses, err := m.LookupHost(ctx, host)
	switch {
	case err != nil:
		return fmt.Errorf("the member advertises %s, which this machine cannot resolve (%w)", host, err)
	case !slices.ContainsFunc(addresses, isOwn):
		return fmt.Errorf("the member advertises %s, which resolves to %s and not to an address of this machine", host, strings.Join(addresses, " and "))
	}
	return nil
}

// CheckListeners returns an error if a member could not open its admin API, raft or gossip now.
func CheckListeners(ctx context.Context, cfg config.Config) error {
	for _, address := range withoutEmpty([]string{cfg.HTTP, cfg.Raft, cfg.Gossip}) {
		listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
		if err != nil {
			return fmt.Errorf("the node cannot start yet (%w); make that address available on this machine, or change it in %s", err, cfg.File)
		}
		_ = listener.Close() // it has accepted no connection
	}
	return nil
}
