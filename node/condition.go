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

// condition is what a node says of itself, whatever its network and its spools say.
type condition struct {
	version string
	started time.Time

	mu     sync.Mutex    // guards what follows
	reason string        // why the node is not ready; empty when it is
	loaded time.Time     // when the configuration was taken over last
	stale  string        // why a later one was not; empty when there is none
	room   room          // of the data directory
	newest config.Config // that was taken over, with those of its warnings that the log has
	fixed  []string      // what of it waits for a restart
	undone []string      // which outboxes and inboxes of it could not be opened or closed

	warning   sync.Mutex    // held while newest is replaced, before mu
	reading   sync.Mutex    // held while a configuration is read and taken over, before reloading; a disk that hangs keeps it
	reloading sync.Mutex    // held while the node opens, and while a configuration is taken over, before mu
	inForce   config.Config // guarded by reloading: by which the node runs
}

func (c *condition) setReason(reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reason = reason
}

// notReady says why the node is not ready whatever its network says; "" when it is.
func (c *condition) notReady() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.reason
}

// noteLoad takes note of a configuration that was taken over, or with an error of one that was not.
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

// roomTroubles is that of a full disk of the data directory.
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

// addTo completes what the API says of the node.
func (c *condition) addTo(st *httpapi.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	st.Loading = httpapi.Loading{Loaded: c.loaded.UTC(), NotReloaded: c.stale, NeedsRestart: c.fixed}
	st.Disk = c.room.disk
	for _, w := range c.newest.Warnings {
		st.Warnings = append(st.Warnings, w.String())
	}
}

// NotReloaded tells the node of a configuration that can't be loaded, and why. It goes on with the
// one that it has, and says so in its status until Reload has put another in place.
func (n *Node) NotReloaded(why error) { n.noteLoad(why) }

// noteFixed takes note of what waits for a restart, and of what of it has failed.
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

// staleTrouble is that of a node that runs by an older configuration than it was to.
func staleTrouble(name, why string) trouble {
	return trouble{kind: "node", name: name, cause: "configuration", status: httpapi.StatusStuck,
		reason: "the configuration was not reloaded, the old one holds: " + why,
		remedy: "correct the file until `bucket-relay check` finds nothing, and reload"}
}

// room is what there is on a disk.
type room struct {
	disk *httpapi.Disk // nil when that is not known
	lack string        // of what there is less than should stay free, in words; "" for nothing
}

func roomAt(path string) room {
	sp, err := disk.SpaceAt(path)
	if err != nil || sp.TotalBytes == 0 {
		return room{}
	}
	return room{&httpapi.Disk{FreeBytes: sp.FreeBytes, SizeBytes: sp.TotalBytes, ReserveBytes: sp.Reserve()}, sp.Lack(sp.Reserve(), 0)}
}

// spareAt is how many bytes the disk at a path has beside what should stay free.
func spareAt(path string) int64 {
	sp, err := disk.SpaceAt(path)
	if err != nil || sp.TotalBytes == 0 {
		return math.MaxInt64
	}
	return sp.FreeBytes - sp.Reserve()
}

// warn says once, at the start, what an operator must know.
func (n *Node) warn(ctx context.Context) {
	n.noteConfig(&n.cfg)
	n.logWarnings(n.cfg.HiddenListeners(func(host string) ([]string, error) { return net.DefaultResolver.LookupHost(ctx, host) }))
	if n.insecure() {
		n.log.Warn("insecure", "warning", n.insecureWarning())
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
