package credentials

import (
	"context"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// LocalToken returns the function for [httpapi.Access.LocalToken], for a site that has one of the given data
// directories. It reads the token for each request, because every start of the site replaces the token. Without access
// to the file, the command can still read the site's state, and the site explains why it rejects a change.
func LocalToken(dirs ...string) func(ctx context.Context, address string) string {
	return func(ctx context.Context, address string) string {
		for _, dir := range dirs {
			raw, err := safepath.ReadFile(filepath.Join(dir, datadir.LocalTokenFile))
			if err != nil {
				continue
			}
			if !isOnThisMachine(ctx, address) {
				return ""
			}
			return strings.TrimSpace(string(raw))
		}
		return ""
	}
}

// isOnThisMachine reports whether every IP address of host or host:port belongs to this machine.
func isOnThisMachine(ctx context.Context, address string) bool {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	var machine *dial.Machine // on which the process runs
	found, err := machine.LookupHost(ctx, strings.Trim(address, "[]"))
	isForeign := func(text string) bool {
		ip, _ := netip.ParseAddr(text) // the zero address is foreign
		ip = ip.Unmap()
		return !ip.IsLoopback() && !ip.IsUnspecified() && !slices.Contains(machine.Addrs(), ip)
	}
	return err == nil && len(found) > 0 && !slices.ContainsFunc(found, isForeign)
}
