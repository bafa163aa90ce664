package node

import (
	"context"
	"fmt"
	"math"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// The reasons why a node is not ready regardless of its network.
const (
	reasonStarting = "starting"
	reasonStopping = "stopping"
)

// condition is the part of a node's status that is independent of its network and spools.
type condition struct {
	version string
	started time.Time

	mu     sync.Mutex    // guards the fields below
	reason string        // why the node is not ready; empty when it is
	loaded time.Time     // when a configuration was last applied
	stale  string        // why the last reload failed; empty if it succeeded
	room   room          // free space of the data directory
	newest config.Config // the last applied configuration, with its logged warnings
	fixed  []string      // changes that need a restart
	undone []string      // outboxes and inboxes that could not be opened or closed

	warning   sync.Mutex    // held while newest is replaced; acquired before mu
	reading   sync.Mutex    // held for a whole reload, even on a hung disk; acquired before reloading
	reloading sync.Mutex    // held during Open and while a configuration is applied; acquired before mu
	inForce   config.Config // the configuration in effect; guarded by reloading
}

func (c *condition) setReason(reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reason = reason
}

// notReady returns why the node is not ready regardless of its network, or "".
func (c *condition) notReady() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.reason
}

// noteLoad records the result of loading a configuration.
func (c *condition) noteLoad(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		c.loaded, c.stale = time.Now(), ""
		return
	}
	first, more, _ := strings.Cut(err.Error(), "\n")
	c.stale = first
	if n := strings.Count(more, "\n") + 1; n > 1 {
		c.stale += fmt.Sprintf(" (and %d more mistakes)", n)
	} else if more != "" {
		c.stale += " (and another mistake)"
	}
}

func (c *condition) noteRoom(r room) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.room = r
}

// roomTroubles returns a trouble if the disk of the data directory is full.
func (c *condition) roomTroubles(name, dir string) []trouble {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.room.lack == "" {
		return nil
	}
	return []trouble{{kind: "node", name: name, cause: "data_dir", status: httpapi.StatusStuck,
		reason: "the disk of data_dir is full: " + c.room.lack,
		remedy: fmt.Sprintf("make room on the disk of %s; files go on meanwhile, but changes of the network and the history of files may have to wait or be left out", dir)}}
}

// addTo adds the condition to a status response.
func (c *condition) addTo(st *httpapi.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	st.Loading = httpapi.Loading{Loaded: c.loaded.UTC(), NotReloaded: c.stale, NeedsRestart: c.fixed}
	st.Disk = c.room.disk
	for _, w := range c.newest.Warnings {
		st.Warnings = append(st.Warnings, w.String())
	}
}

// NotReloaded records why a configuration could not be loaded. The node keeps its current
// configuration and reports the error in its status until a reload succeeds.
func (n *Node) NotReloaded(why error) { n.noteLoad(why) }

// noteFixed records the changes that need a restart and the changes that failed.
func (c *condition) noteFixed(keys, undone []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fixed, c.undone = keys, undone
}

// failures are the troubles with outboxes and inboxes that the last reload could not open or close.
func (c *condition) failures(name string) (ts []trouble) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, why := range c.undone {
		ts = append(ts, trouble{kind: "node", name: name, cause: "reload: " + why, status: httpapi.StatusStuck, reason: why,
			remedy: "correct the cause in the reason, then run `bucket-relay reload`; no restart is needed"})
	}
	return ts
}

// staleTrouble describes a node that still uses its old configuration after a failed reload.
func staleTrouble(name, why string) trouble {
	return trouble{kind: "node", name: name, cause: "configuration", status: httpapi.StatusStuck,
		reason: "the configuration was not reloaded, the old one holds: " + why,
		remedy: "correct the file until `bucket-relay check` finds nothing, and reload"}
}

// room describes the free space of a disk.
type room struct {
	disk *httpapi.Disk // nil if unknown
	lack string        // describes the resource that is below its reserve; "" if none is
}

func roomAt(path string) room {
	sp, err := disk.SpaceAt(path)
	if err != nil || sp.TotalBytes == 0 {
		return room{}
	}
	return room{&httpapi.Disk{FreeBytes: sp.FreeBytes, SizeBytes: sp.TotalBytes, ReserveBytes: sp.Reserve()}, sp.Lack(sp.Reserve(), 0)}
}

// spareAt returns the free bytes beyond the reserve on the disk of path, or math.MaxInt64 if
// unknown.
func spareAt(path string) int64 {
	sp, err := disk.SpaceAt(path)
	if err != nil || sp.TotalBytes == 0 {
		return math.MaxInt64
	}
	return sp.FreeBytes - sp.Reserve()
}

// warn logs the configuration warnings at the start.
func (n *Node) warn(ctx context.Context) {
	n.noteConfig(&n.cfg)
	n.logWarnings(n.cfg.HiddenListeners(func(host string) ([]string, error) { return net.DefaultResolver.LookupHost(ctx, host) }))
	if n.access.InsecureWarning() != "" {
		n.log.Warn("insecure", "warning", n.access.InsecureWarning())
	}
}

// noteConfig records a new configuration and logs its new warnings. With nil it refreshes the
// warnings of the current one, because some depend on the time, such as an expiring certificate.
func (n *Node) noteConfig(next *config.Config) {
	n.warning.Lock()
	defer n.warning.Unlock()
	n.mu.Lock()
	current := n.newest
	n.mu.Unlock()
	known := current.Warnings
	if next != nil {
		current = *next
	}
	current.Warnings = current.FindWarnings() // without mu: it examines directories, whose disks may hang
	all := slices.Clone(current.Warnings)
	n.mu.Lock()
	n.newest = current
	n.mu.Unlock()
	n.logWarnings(slices.DeleteFunc(all, func(w config.Problem) bool {
		return slices.ContainsFunc(known, func(k config.Problem) bool { return k.Message == w.Message })
	}))
}

func (n *Node) logWarnings(all config.Problems) {
	for _, w := range all {
		n.log.Warn("configuration", "file", w.File, "line", w.Line, "warning", w.Message, "remedy", w.Remedy)
	}
}
