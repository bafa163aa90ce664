package credentials

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// LocalNode says where commands find the node of this machine.
type LocalNode struct {
	ConfigFile string // may not exist
	Address    string
	DataDir    string
}

// FindLocalNode reads $BUCKET_RELAY_CONFIG, or else the configuration that the set-up commands have written. It returns
// the defaults if the file is missing or unreadable.
func FindLocalNode() LocalNode {
	const createsFile = false
	file := cmp.Or(os.Getenv("BUCKET_RELAY_CONFIG"), setup.DefaultConfig(createsFile))
	http, dataDir := config.ReadLocation(file, os.Getenv)
	if strings.HasSuffix(http, ":0") { // the node chooses its port
		http = ""
	}
	defaultDir := service.Paths().DataDir
	if file != setup.ServiceConfig {
		defaultDir = config.DefaultDataDirOf(file, os.Getenv)
	}
	return LocalNode{ConfigFile: file, Address: setup.LocalAddress(http), DataDir: cmp.Or(dataDir, defaultDir)}
}

// MayBe reports whether a node can stand for the local node: it is that node, or the local node has never run. For a user
// who may not read the local node's id, the configured name decides.
func (n LocalNode) MayBe(nodeID, name string) bool {
	id, err := datadir.ReadIdentity(filepath.Join(n.DataDir, datadir.IdentityFile))
	if errors.Is(err, fs.ErrNotExist) {
		return true
	}
	if errors.Is(err, fs.ErrPermission) {
		return name != "" && name == config.ReadName(n.ConfigFile, os.Getenv)
	}
	return err == nil && id.NodeID == nodeID
}

// LocalToken returns the function for [httpapi.Access.LocalToken], for a node that has one of the given data
// directories. It reads the token for each request, because every start of the node replaces the token. Without access
// to the file, the command sends no token, and the node explains why it rejects a request.
// The first readable token is used, and only for an address of this machine.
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
	var machine *dial.Machine // nil means the machine on which the process runs
	found, err := machine.LookupHost(ctx, strings.Trim(address, "[]"))
	isForeign := func(text string) bool {
		ip, _ := netip.ParseAddr(text) // the zero address is foreign
		ip = ip.Unmap()
		return !ip.IsLoopback() && !ip.IsUnspecified() && !slices.Contains(machine.Addrs(), ip)
	}
	return err == nil && len(found) > 0 && !slices.ContainsFunc(found, isForeign)
}
