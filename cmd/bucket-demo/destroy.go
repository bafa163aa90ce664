package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-demo/manager"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

const (
	// unreadWanted is how many unread files a node should hold when it is destroyed.
	unreadWanted = 3
	// collectLimit is how long a node may take to collect those files. It is then destroyed with fewer.
	collectLimit = 12 * time.Second
	// drainLimit is how long the outboxes of a node may take to deliver their files.
	drainLimit = 30 * time.Second
	// requestLimit is how long a node may take to respond.
	requestLimit = 5 * time.Second
)

func newDestroyCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "destroy NODE",
		Short: "Destroy a node with all its directories, and replace it",
		Long: `Simulate the loss of a machine that holds unread files:

  1. visualize stops reading the node's inbox. The page counts the missing reports.
  2. The node's outboxes deliver their files. A file that has not left its outbox
     is on one disk, and would be lost. The gateway stops for this moment.
  3. The node is killed. Its data directory, outboxes and inboxes are deleted.
  4. A node with the same name and empty directories starts, and takes its place.

The inboxes have 'acknowledge: processed', so the other nodes have retained the
unread files. They send them again, and no report is missing. A report that was
processed just before the loss can reach the warehouse twice.

All nodes must be running. Choose n2 or n3: the gateway writes to n1, which sends
its files to the other nodes.`,
		Example:           `  bucket-demo destroy n2`,
		Args:              args(cobra.ExactArgs(1)),
		ValidArgsFunction: completeNames,
	}
	return managerCommand(cmd, func(cmd *cobra.Command, c *manager.Client, args []string) error {
		name := args[0]
		fmt.Fprintln(cmd.OutOrStdout(), "this takes about 20 s; watch the demo page")
		var result destroyResult
		if err := c.Post(cmd.Context(), "/nodes/"+url.PathEscape(name)+"/destroy", &result); err != nil {
			return err
		}
		fmt.Fprintf(cmd.OutOrStdout(), "destroyed and replaced %s; unread files that the other nodes send again: %d\n", name, result.Unread)
		return nil
	})
}

// destroyResult is the response to POST /nodes/{name}/destroy.
type destroyResult struct {
	Unread int `json:"unread"` // files that were in the node's inboxes
}

// destroyer destroys and replaces the nodes of a running demo.
type destroyer struct {
	layout
	manager *manager.Manager
	running sync.Mutex // held during destroy: the demo survives the loss of one node at a time
}

// ServeHTTP handles POST /nodes/{name}/destroy.
func (d *destroyer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	result, err := d.destroy(r.Context(), r.PathValue("name"))
	if err != nil {
		httpapi.WriteProblem(w, r, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(result) // fails only if the client has disconnected
}

// destroy performs the steps that the command's help describes. After an error or a cancellation, the demo
// continues as before.
func (d *destroyer) destroy(ctx context.Context, name string) (result destroyResult, err error) {
	if !d.running.TryLock() {
		return result, fmt.Errorf("%w: another node is being destroyed; try again when it is replaced", httpapi.ErrConflict)
	}
	defer d.running.Unlock()
	i, err := d.checkDestroyable(ctx, name)
	if err != nil {
		return result, err
	}
	visualize := &relay{dir: d.share(i, "visualize")}
	if err := os.WriteFile(visualize.pauseFile(), nil, 0o644); err != nil {
		return result, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(visualize.pauseFile())) }()
	waitUntil(ctx, collectLimit, func() bool { return d.countFiles(i, "visualize/in") >= unreadWanted })
	if err := ctx.Err(); err != nil {
		return result, err
	}
	if result, err = d.replace(ctx, i); err != nil {
		return result, err
	}
	var reason string
	if !waitUntil(ctx, readyLimit, func() bool { reason = d.notReady(ctx, i); return reason == "" }) {
		return result, fmt.Errorf("%w: the replacement of %s is not ready (%s); see '%s'", httpapi.ErrConflict, name, reason, d.command("logs "+name))
	}
	return result, nil
}

// replace lets a node deliver its files, kills it, deletes its directories and starts it again.
func (d *destroyer) replace(ctx context.Context, i int) (result destroyResult, err error) {
	name := d.nodeName(i)
	// The gateway has the node's outbox open. It writes its last file when it stops, and the sensor keeps new reports.
	if err := d.change("gateway", manager.Stop); err != nil {
		return result, err
	}
	defer func() { err = errors.Join(err, d.change("gateway", manager.Start)) }()
	if !waitUntil(ctx, drainLimit, func() bool { return d.hasDelivered(ctx, i) }) {
		return result, fmt.Errorf("%w: %s holds files that no other node has; 'bucket-relay spools --addr %s' shows why", httpapi.ErrConflict, name, d.url(d.nodePort(i)))
	}
	if err := d.change(name, manager.Kill, manager.Stop); err != nil { // Stop cancels the restart
		return result, err
	}
	result.Unread = d.countFiles(i, "visualize/in", "archive/in")
	return result, errors.Join(d.replaceDirectories(i), d.change(name, manager.Start))
}

// checkDestroyable returns the index of a node that the demo can lose.
func (d *destroyer) checkDestroyable(ctx context.Context, name string) (index int, _ error) {
	var names []string
	index = -1
	for i := range d.nodes {
		if names = append(names, d.nodeName(i)); d.nodeName(i) == name {
			index = i
		}
	}
	if index < 0 {
		return 0, fmt.Errorf("node %q: %w; valid names are %s", name, httpapi.ErrNotFound, strings.Join(names, ", "))
	}
	if !d.retainsFiles() {
		return 0, fmt.Errorf("%w: the demo runs without 'acknowledge: processed', which needs extended attributes on Linux; "+
			"start it with --dir on a file system that has them", httpapi.ErrConflict)
	}
	for i, other := range names {
		if reason := d.notReady(ctx, i); reason != "" {
			return 0, fmt.Errorf("%w: %s is not ready (%s); start it first", httpapi.ErrConflict, other, reason)
		}
	}
	return index, nil
}

// notReady returns why a node is not ready, or "" if it is.
func (d *destroyer) notReady(ctx context.Context, i int) string {
	ctx, cancel := context.WithTimeout(ctx, requestLimit)
	defer cancel()
	return nodeNotReadyReason(ctx, d.url(d.nodePort(i)))
}

// hasDelivered reports whether every file in the outboxes of a node has reached a collector.
func (d *destroyer) hasDelivered(ctx context.Context, i int) bool {
	if d.countFiles(i, "gateway/out", "visualize/out") > 0 { // first, because files move from there into the queues
		return false
	}
	client, err := httpapi.NewClient(d.url(d.nodePort(i)))
	if err != nil {
		return false
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, requestLimit)
	defer cancel()
	list, err := client.Spools(ctx)
	for _, s := range list.Spools {
		if s.Kind == httpapi.KindOutbox && s.Queued+s.InFlight > 0 {
			return false
		}
	}
	return err == nil
}

// countFiles counts the files in some of a node's shared directories.
func (d *destroyer) countFiles(i int, subs ...string) (n int) {
	for _, sub := range subs {
		n += len(listFiles([]string{d.share(i, sub)}, func(string, error) {}))
	}
	return n
}

// replaceDirectories deletes all directories of a stopped node and creates empty ones. It first moves them
// away, so that the services see them vanish at once.
func (d *destroyer) replaceDirectories(i int) error {
	lost := filepath.Join(d.dir, "lost")
	for _, dir := range []string{d.share(i, ""), d.dataDir(i)} {
		if err := errors.Join(os.RemoveAll(lost), os.Rename(dir, lost), os.RemoveAll(lost)); err != nil {
			return err
		}
	}
	return d.makeShares(i)
}

func (d *destroyer) change(name string, changes ...string) error {
	for _, change := range changes {
		if _, err := d.manager.Change(change, name); err != nil {
			return err
		}
	}
	return nil
}

// waitUntil polls done and reports whether it returned true before the limit or the end of ctx.
func waitUntil(ctx context.Context, limit time.Duration, done func() bool) (ok bool) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	every(ctx, monitorInterval, func() {
		if ok = ok || done(); ok {
			cancel()
		}
	})
	return ok
}
