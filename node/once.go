package node

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/node/network/fleet"
	"github.com/bucket-relay/bucket-relay/node/sending"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// This file keeps a member that has lost its data directory from forming a second network. The evidence of the first
// network must be outside that directory: it is the setting network.bootstrap_once, or a flag file in an outbox or
// inbox.

// networkFlag is an empty file in the outboxes and inboxes of a member whose network involves other nodes.
const networkFlag = ".relay/in-network"

// decideWait makes a member without a network wait if it has had one. The permit from init overrides all evidence,
// because a new network may reuse old directories.
func (n *Node) decideWait() {
	if n.cfg.Kind() != config.KindMember || n.id.Get().NetworkID != "" || datadir.HasPermit(n.cfg.DataDir) {
		return
	}
	found, _ := n.networkFlags.visit(n.cfg, diskguard.OpenWait, func(path string) error {
		_, err := os.Lstat(path)
		return err
	})
	n.hadNetworkFlag = len(found) > 0
	switch {
	case n.hadNetworkFlag:
		n.network.WaitForNetwork(found[0] + " shows that it has had one with other nodes")
	case n.cfg.Network.BootstrapOnce:
		n.network.WaitForNetwork("network.bootstrap_once forbids a second one")
	}
}

// waiting returns what an adoption needs to end the member's wait, or nil if the member does not wait.
func (n *Node) waiting(m *network.Member) *fleet.Waiting {
	if !m.IsWaiting() {
		return nil
	}
	hold := func(isForSnapshot bool) ([]string, error) {
		if isForSnapshot {
			return n.outboxes.Router.Hold("sites adopt", sending.WhySnapshot)
		}
		return n.outboxes.Router.Hold("sites adopt", "the table may still lack inboxes")
	}
	return &fleet.Waiting{HadOtherNodes: n.hadNetworkFlag, HoldOutboxes: hold, Form: m.FormAlone}
}

// networkFlagLoop removes the permit once the member has a network, and creates the flag files while that network
// involves other nodes. It repeats both, because a disk may fail or be replaced, and a reload may add a directory.
func (n *Node) networkFlagLoop() {
	var removing diskguard.Task
	var failure string
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	for hasOthers := false; ; {
		_, changed := n.network.Table()
		if m, err := n.network.Member(); err == nil && n.network.ID() != "" {
			removing.Run(diskguard.CheckWait, n.removePermit)
			hasOthers = m.HasOtherNodes()
		}
		if hasOthers {
			changed = nil // a busy table must not cause a check of every directory
			if _, err := n.networkFlags.visit(n.config(), diskguard.CheckWait, createFlag); err == nil {
				failure = ""
			} else if err.Error() != failure {
				failure = err.Error()
				n.log.Warn("cannot mark a directory; if data_dir is lost, this member may form a second network", "err", err, "remedy", "repair the directory, or set network.bootstrap_once")
			}
		}
		select {
		case <-n.life.Done():
			return
		case <-changed:
		case <-ticker.C:
		}
	}
}

func (n *Node) removePermit() {
	if err := datadir.RemovePermit(n.cfg.DataDir); err != nil { // the next call retries, and the status reports the disk
		n.log.Debug("cannot remove the permit to form a network", "err", err)
	}
}

// removeFlagsAfterLeaving removes the flag files of a node that has left its network.
func (n *Node) removeFlagsAfterLeaving() {
	if !n.network.Departure.HasLeft() {
		return
	}
	if _, err := n.networkFlags.visit(n.config(), diskguard.CheckWait, safepath.Remove); err != nil {
		n.log.Warn("cannot remove a flag file; at its next start, this node would wait for the network that it has left", "err", err, "remedy", "remove the file")
	}
}

// createFlag durably creates a flag file. It returns fs.ErrNotExist if the outbox or inbox has never been opened.
func createFlag(path string) error {
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return safepath.ReplaceFile(path, nil, 0o644, -1, -1)
}

// networkFlags reaches the flag files without waiting for a hung disk. The zero value is ready to use. Only one
// goroutine may use it at a time.
type networkFlags struct {
	tasks map[string]*diskguard.Task // by the path of the flag file
}

// visit calls do for the flag file of each outbox and inbox, and returns the paths for which it has succeeded. It
// ignores fs.ErrNotExist, and a disk that does not respond within timeout.
func (f *networkFlags) visit(cfg config.Config, timeout time.Duration, do func(path string) error) (succeeded []string, _ error) {
	paths := networkFlagPaths(cfg)
	tasks := map[string]*diskguard.Task{}
	results := make([]error, len(paths))
	var wg sync.WaitGroup
	for i, path := range paths {
		task := f.tasks[path]
		if task == nil {
			task = new(diskguard.Task)
		}
		tasks[path] = task
		wg.Go(func() {
			var err error // belongs to the task until it has returned
			if task.Run(timeout, func() { err = do(path) }) {
				results[i] = err
			} else {
				results[i] = fs.ErrNotExist // the disk does not respond
			}
		})
	}
	wg.Wait()
	f.tasks = tasks
	for i, err := range results {
		if err == nil {
			succeeded = append(succeeded, paths[i])
		}
	}
	return succeeded, errors.Join(slices.DeleteFunc(results, func(err error) bool { return errors.Is(err, fs.ErrNotExist) })...)
}

// networkFlagPaths returns the paths of the flag files, sorted and without duplicates. An inbox may also be an outbox.
func networkFlagPaths(cfg config.Config) (paths []string) {
	for _, u := range cfg.Uploaders {
		paths = append(paths, filepath.Join(u.Spool, networkFlag))
	}
	for _, c := range cfg.Collectors {
		paths = append(paths, filepath.Join(c.Spool, networkFlag))
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}
