package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-demo/page"
)

func newVisualize() *cobra.Command {
	var listen, next string
	var relays, nodes []string
	cmd := &cobra.Command{
		Use:   "visualize --relay URL=DIR…",
		Short: "Chart incoming reports and forward their files",
		Long: `Read files from the inboxes and show the last 100 reports as a live chart. Forward
each file by renaming it into the outbox of the same node. The page also shows a
diagram of the relay, based on the nodes' admin API.`,
		Args: args(cobra.NoArgs),
	}
	cmd.Flags().StringVar(&listen, "listen", "127.0.0.1:10092", "host:port to serve the page on")
	cmd.Flags().StringArrayVar(&relays, "relay", nil, relayUsage)
	cmd.Flags().StringVar(&next, "cluster", "archive", "destination cluster")
	cmd.Flags().StringSliceVar(&nodes, "nodes", nil, "admin API addresses for the diagram (default: the --relay URLs)")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		relays, err := parseRelays(relays)
		if err != nil {
			return err
		}
		log := newLogger(cmd.ErrOrStderr())
		v := &visualize{points: page.NewPoints(), log: log, out: make(map[string]*relay)}
		var inboxes []string
		for _, r := range relays {
			inboxes = append(inboxes, r.inbox())
			v.out[r.inbox()] = r
			if !cmd.Flags().Changed("nodes") {
				nodes = append(nodes, r.client.Addr())
			}
		}
		diagram, err := page.NewRelay(nodes)
		if err != nil {
			return err
		}
		defer diagram.Close()
		ctx, cancel := context.WithCancel(cmd.Context())
		var wg sync.WaitGroup
		wg.Go(func() { watchLoop(ctx, relays, next, log) })
		wg.Go(func() { consumeLoop(ctx, inboxes, v.process, log) })
		defer wg.Wait()
		defer cancel()
		return serveHTTP(ctx, listen, v.handler(diagram), log)
	}
	return cmd
}

// visualize charts reports and forwards their files.
type visualize struct {
	points *page.Points
	out    map[string]*relay // by inbox path: the node whose outbox receives the inbox's files
	log    *slog.Logger
	shown  atomic.Bool // at least one report has arrived
}

func (v *visualize) handler(diagram *page.Relay) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /", page.Handler())
	mux.Handle("GET /events", v.points)
	mux.Handle("GET /relay/", http.StripPrefix("/relay", diagram))
	mux.HandleFunc("GET /readyz", v.ready)
	return requireIPHost(mux)
}

// ready responds with 200 after the first report has arrived, and 503 before.
func (v *visualize) ready(w http.ResponseWriter, _ *http.Request) {
	if !v.shown.Load() {
		http.Error(w, "no report has arrived yet", http.StatusServiceUnavailable)
	}
}

var errPaused = errors.New("this inbox is paused")

// process forwards a file and then adds its reports to the chart. In this order, a file that must
// be retried is not charted early. A crash between the steps is harmless, because the chart is not
// persistent.
//
// The file leaves the inbox only in the rename that forwards it, because its sender deletes its own copy
// once the file is gone. The file is then on one disk until the outbox has delivered it.
func (v *visualize) process(path string) error {
	r := v.out[filepath.Dir(path)]
	if !r.routable.Load() {
		return errNoRelay
	}
	if isFile(r.pauseFile()) {
		return errPaused
	}
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	// No sync is needed here: the node syncs the file before it sends it.
	if err := move(path, filepath.Join(r.outbox(), filepath.Base(path))); err != nil {
		return err
	}
	for _, report := range reports(content, v.log.With("path", path)) {
		v.points.Add(report)
		v.shown.Store(true)
	}
	return nil
}

// reports parses the lines of a file. It logs and skips invalid lines.
func reports(content []byte, log *slog.Logger) []page.Report {
	var found []page.Report
	for line := range bytes.Lines(content) {
		var r page.Report
		if text := strings.TrimSpace(string(line)); text == "" {
			continue
		}
		if err := cmp.Or(json.Unmarshal(line, &r), r.Validate()); err != nil {
			log.Warn("skipping invalid report", "err", err)
			continue
		}
		found = append(found, r)
	}
	return found
}

// move renames a file within one file system. Unlike os.Rename, it returns fs.ErrExist if the
// destination exists. The check is not atomic, which is safe because this service is the outbox's
// only writer.
func move(from, to string) error {
	_, err := os.Lstat(to)
	switch {
	case err == nil:
		return &os.LinkError{Op: "move", Old: from, New: to, Err: fs.ErrExist}
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	return os.Rename(from, to)
}
