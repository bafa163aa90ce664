package node

import (
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	// checkInterval is the interval between checks of the node's directories.
	checkInterval = 5 * time.Second
	// movedInterval is the delay until the next check after the file system has reported that an
	// outbox was moved. Further checks follow with a backoff, because a new directory may appear.
	movedInterval = 10 * time.Millisecond
)

// directoryLoop has the inboxes and outboxes check their directories. It also samples the free space
// of the data directory and retries the backlog of writes to it.
func (n *Node) directoryLoop() {
	var sampling diskguard.Task
	var moved time.Time
	var backoff retry.Backoff
	interval := checkInterval
	timer := time.NewTimer(interval)
	defer timer.Stop()
	for {
		sampling.Run(diskguard.CheckWait, func() { n.state.SetSpace(diskguard.SpaceAt(n.cfg.DataDir)) }) // a hung disk keeps its last sample
		n.state.SetUnsaved(n.id.Backlog().Err())
		select {
		case <-n.life.Done():
			return
		case <-n.outboxes.Moved():
			interval = movedInterval
			moved = time.Now()
			backoff.Reset()
		case <-timer.C:
			n.inboxes.Check(n.life)
			n.outboxes.Check()
			n.saveMounts()
			n.id.Backlog().Retry()
			interval = checkInterval
			if time.Since(moved) < checkInterval {
				interval = backoff.Next(retry.Control)
			}
		}
		timer.Reset(interval)
	}
}

// saveMounts records the file systems of the configured directories for the next start.
func (n *Node) saveMounts() {
	var paths []string
	cfg := n.state.Config()
	for _, c := range cfg.Collectors {
		paths = append(paths, c.Spool)
	}
	for _, c := range cfg.Uploaders {
		paths = append(paths, c.Spool, c.Archive)
	}
	if len(paths) == 0 { // also true after a failed start, when saving would erase the records
		return
	}
	if err := n.mounts.Save(paths); err != nil { // the next call retries
		n.log.Debug("cannot record the file systems of the directories", "err", err)
	}
}

// checkDirectory returns why a configured directory must not be opened. See [config.LoadForStart].
func (n *Node) checkDirectory(path string) error { return n.config().CheckDirectory(path) }

// modeOf returns the mode of a cluster, or "" if the table lacks the cluster.
func (n *Node) modeOf(cluster fsm.ClusterName) fsm.Mode { return n.Table().Clusters[cluster].Mode }

// isInbox reports whether a directory is configured as an inbox.
func (n *Node) isInbox(path string) bool {
	return slices.ContainsFunc(n.config().Collectors, func(c config.Collector) bool { return c.Spool == path })
}
