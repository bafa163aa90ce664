package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// relay is a service's view of one node: its admin API and their shared directory.
type relay struct {
	name   string // node name, taken from dir: <root>/<name>/<service>
	dir    string
	client *httpapi.Client

	alive    atomic.Bool // the last poll succeeded
	routable atomic.Bool // the node's table has shown the next cluster in mode one; never reset
}

func (r *relay) outbox() string { return filepath.Join(r.dir, "out") }
func (r *relay) inbox() string  { return filepath.Join(r.dir, "in") }

// pauseFile returns the file whose existence makes visualize leave the node's inbox unread.
func (r *relay) pauseFile() string { return filepath.Join(r.dir, "paused") }

// relayUsage is the help text of the --relay flag.
const relayUsage = "a node's admin API and the directory with its out/ and in/, as URL=DIR; repeat for each node"

// parseRelays parses the values of --relay URL=DIR.
func parseRelays(flags []string) ([]*relay, error) {
	var relays []*relay
	for _, flag := range flags {
		addr, dir, ok := strings.Cut(flag, "=")
		if !ok || dir == "" {
			return nil, usageError{fmt.Errorf("--relay %q: want URL=DIR", flag)}
		}
		client, err := httpapi.NewClient(addr)
		if err != nil {
			return nil, usageError{fmt.Errorf("--relay %q: %w", flag, err)}
		}
		name := filepath.Base(filepath.Dir(filepath.Clean(dir)))
		relays = append(relays, &relay{name: name, dir: dir, client: client})
	}
	if len(relays) == 0 {
		return nil, usageError{errors.New("at least one --relay URL=DIR is required")}
	}
	return relays, nil
}

// watchLoop updates alive and routable until ctx is canceled. cluster is the service's
// destination. Each node is polled four times per second by its own goroutine, so a hung node does
// not delay the others.
func watchLoop(ctx context.Context, relays []*relay, cluster string, log *slog.Logger) {
	var wg sync.WaitGroup
	for _, r := range relays {
		wg.Go(func() {
			last := "" // last logged state
			every(ctx, 250*time.Millisecond, func() {
				state := "ready"
				if err := r.poll(ctx, cluster); err != nil {
					state = err.Error()
				}
				if state != last && ctx.Err() == nil {
					log.Info("node state changed", "node", r.name, "state", state)
					last = state
				}
			})
		})
	}
	wg.Wait()
}

// failoverAfter is how long a file waits for a collector that failed before it acknowledged the
// file. The file is then sent to another collector, which can duplicate reports in the warehouse.
// The demo prefers a late report to a duplicate.
const failoverAfter = "1h"

// poll reads the node's table and checks that cluster is in mode one, so that each file goes to
// only one collector. If it is not, poll asks the node to set the mode, and the node gets no files
// until its table shows the change. In a static network the table file sets the mode.
func (r *relay) poll(ctx context.Context, cluster string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	table, err := r.client.Clusters(ctx, 0, 0)
	found, ok := table.Clusters[cluster]
	if err == nil && (!ok || found.Mode != "one") {
		err = fmt.Errorf("cluster %s is not in mode one yet", cluster)
		spec := httpapi.ClusterSpec{Mode: "one", FailoverAfter: failoverAfter}
		if setErr := r.client.SetCluster(ctx, cluster, spec); setErr != nil {
			err = fmt.Errorf("%w: %w", err, setErr)
		}
	} else if err == nil {
		r.routable.Store(true)
	}
	r.alive.Store(err == nil)
	return err
}
