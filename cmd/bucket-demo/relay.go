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

// relay is one node of the relay as a service sees it: its admin API, and the
// directory that they share.
type relay struct {
	name   string // the directory is <root>/<name>/<service>
	dir    string
	client *httpapi.Client

	alive    atomic.Bool // it answers
	routable atomic.Bool // its table had the next cluster with mode one: from then on it keeps that
}

func (r *relay) outbox() string { return filepath.Join(r.dir, "out") }
func (r *relay) inbox() string  { return filepath.Join(r.dir, "in") }

// relayUsage explains the flag that parseRelays reads.
const relayUsage = "URL=DIR: admin API of a node, and the directory whose out/ and in/ it shares with this service; once for each node"

// parseRelays reads the flags --relay URL=DIR.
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
		return nil, usageError{errors.New("name at least one node with --relay URL=DIR")}
	}
	return relays, nil
}

// watchLoop keeps alive and settled true to life for the cluster that the service
// sends to, until ctx ends. Each node is asked four times a second, and by itself,
// so that one which hangs holds up no other.
func watchLoop(ctx context.Context, relays []*relay, cluster string, log *slog.Logger) {
	var wg sync.WaitGroup
	for _, r := range relays {
		wg.Go(func() {
			last := "" // what was logged
			every(ctx, 250*time.Millisecond, func() {
				state := "ready"
				if err := r.poll(ctx, cluster); err != nil {
					state = err.Error()
				}
				if state != last && ctx.Err() == nil {
					log.Info("node of the relay", "node", r.name, "state", state)
					last = state
				}
			})
		})
	}
	wg.Wait()
}

// failoverAfter is how long a file waits for a node that went away before it said
// whether it has it. Afterwards another one gets it too, and the report would be in the
// warehouse twice: here a late one is better.
const failoverAfter = "1h"

// look asks the node for its table. A file shall go to one of the next cluster's
// collectors and not to all of them, so a node whose table does not say so yet is
// asked to see to it, and gets no files until it does. (A static network has it in
// its file.)
func (r *relay) poll(ctx context.Context, cluster string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	table, err := r.client.Clusters(ctx, 0, 0)
	found, ok := table.Clusters[cluster]
	if err == nil && (!ok || found.Mode != "one") {
		err = fmt.Errorf("cluster %s is not of mode one there yet", cluster)
		spec := httpapi.ClusterSpec{Mode: "one", FailoverAfter: failoverAfter}
		if refused := r.client.SetCluster(ctx, cluster, spec); refused != nil {
			err = fmt.Errorf("%w: %w", err, refused)
		}
	} else if err == nil {
		r.routable.Store(true)
	}
	r.alive.Store(err == nil)
	return err
}
