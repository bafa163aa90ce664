package preflight

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// checkBindable reports the addresses that the node cannot listen on, with the reasons.
func checkBindable(ctx context.Context, c config.Config) config.Problems {
	var ps config.Problems
	for _, l := range c.Listeners() {
		if l.Port == 0 {
			continue // any free port will do
		}
		err := probe(ctx, l)
		switch {
		case dial.Is(err, syscall.EADDRINUSE):
			ps.Add(l.At, inUseRemedy(l.Role), "%s: port %d is in use", l.Role, l.Port)
		case dial.Is(err, syscall.EADDRNOTAVAIL):
			ps.Add(l.At, message.Of("use an address of this machine, or 0.0.0.0 for every interface"), "%s: %s is not an address of this machine", l.Role, l.Host)
		case dial.Is(err, syscall.EACCES):
			ps.Add(l.At, message.Of(message.BySystem("use port 1024 or higher", "choose another port; Windows or another program has reserved this one")), "%s: this user is not permitted to listen on port %d", l.Role, l.Port)
		case err != nil:
			ps.Add(l.At, message.Of("use an address of this machine"), "%s: cannot listen on %s: %v", l.Role, l, err)
		}
	}
	return ps
}

func inUseRemedy(role string) message.Text {
	const remedy = "stop the program that uses it, or choose another port"
	switch role {
	case "http", "raft", "gossip":
		return message.Of(remedy + " with --" + role + " HOST:PORT or the setting " + role)
	default:
		return message.Of(remedy)
	}
}

// privilegedPorts reports the ports that root's probe can bind, but the service cannot.
func (c Check) privilegedPorts() (ps config.Problems) {
	if c.User == nil || c.Unit == nil || c.Unit.HasCapability("CAP_NET_BIND_SERVICE") {
		return nil
	}
	setting, _ := os.ReadFile("/proc/sys/net/ipv4/ip_unprivileged_port_start") // Atoi fails without it
	first, err := strconv.Atoi(strings.TrimSpace(string(setting)))
	if err != nil {
		return nil
	}
	for _, l := range c.Config.Listeners() {
		if l.Port != 0 && l.Port < first {
			remedy := message.Format("use port %d or higher, and forward port %d to it", first, l.Port)
			ps.Add(l.At, remedy, "%s: the service is not permitted to listen on port %d", l.Role, l.Port)
		}
	}
	return ps
}

// probe binds the address briefly. For gossip it tests both TCP and UDP.
func probe(ctx context.Context, l config.Listener) error {
	var lc net.ListenConfig
	tcp, err := lc.Listen(ctx, "tcp", l.String())
	if err != nil {
		return err
	}
	if err := tcp.Close(); err != nil || l.Role != "gossip" {
		return err
	}
	udp, err := lc.ListenPacket(ctx, "udp", l.String())
	if err != nil {
		return err
	}
	return udp.Close()
}

// IsLocked reports whether a node holds or may hold the lock of a data directory. A lock file that
// this user cannot open counts as in use, because it most likely belongs to a node that runs as a
// system service.
func IsLocked(lock string) bool {
	if _, err := os.Lstat(lock); errors.Is(err, fs.ErrNotExist) {
		return false
	}
	f, err := datadir.Lock(lock)
	if err != nil {
		return true
	}
	_ = datadir.Unlock(f) // nothing was written
	return false
}
