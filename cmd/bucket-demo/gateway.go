package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-demo/page"
	"github.com/bucket-relay/bucket-relay/spool/bucket"
)

func newGateway() *cobra.Command {
	var listen, next string
	var relays []string
	var unit time.Duration
	cmd := &cobra.Command{
		Use:   "gateway --relay URL=DIR…",
		Short: "Receive reports over HTTP and write them to an outbox",
		Long: `Accept reports at POST /report and write one file per --unit of time to the outbox
of an available node.

The response is 201 when the report is in a journal on disk, which survives a crash
of this service. It is 503 if no node is available.`,
		Args: args(cobra.NoArgs),
	}
	cmd.Flags().StringVar(&listen, "listen", "127.0.0.1:10091", "host:port to listen on")
	cmd.Flags().StringArrayVar(&relays, "relay", nil, relayUsage)
	cmd.Flags().StringVar(&next, "cluster", "visualize", "destination cluster")
	cmd.Flags().DurationVar(&unit, "unit", time.Second, "time interval that each file covers")
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		relays, err := parseRelays(relays)
		if err != nil {
			return err
		}
		log := newLogger(cmd.ErrOrStderr())
		g := &gateway{log: log}
		defer func() { err = errors.Join(err, g.close()) }()
		for _, r := range relays {
			if err := g.add(r, unit); err != nil {
				return err
			}
		}
		ctx, cancel := context.WithCancel(cmd.Context())
		watched := make(chan struct{})
		go func() { watchLoop(ctx, relays, next, log); close(watched) }()
		defer func() { cancel(); <-watched }()
		return serveHTTP(ctx, listen, g.handler(), log)
	}
	return cmd
}

// gateway writes reports to the outbox of the first available node.
type gateway struct {
	outboxes  []outbox
	log       *slog.Logger
	putErrors errorFilter
}

// outbox is the outbox of one node. Its bucket collects reports and publishes one complete file at
// the end of each interval.
type outbox struct {
	relay  *relay
	bucket *bucket.Maker
}

func (g *gateway) add(r *relay, unit time.Duration) error {
	maker, err := bucket.Open(bucket.Config{
		Dir:     r.outbox(),
		Unit:    unit,
		Prefix:  "load-" + r.name + "-",
		OnError: func(err error) { g.log.Warn("cannot write file; will retry", "node", r.name, "err", err) },
	})
	if err != nil {
		return err
	}
	g.outboxes = append(g.outboxes, outbox{r, maker})
	return nil
}

// close flushes the buffered reports.
func (g *gateway) close() error {
	var errs []error
	for _, o := range g.outboxes {
		errs = append(errs, o.bucket.Close())
	}
	return errors.Join(errs...)
}

func (g *gateway) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /report", g.report)
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "ok\n") })
	return rejectBrowsers(mux)
}

// report handles POST /report. Status 201 means that the report is in the journal.
func (g *gateway) report(w http.ResponseWriter, r *http.Request) {
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(5 * time.Second)) // drop stalled clients
	line, err := readReport(http.MaxBytesReader(w, r.Body, 16<<10))
	if err != nil {
		http.Error(w, "invalid report: "+err.Error(), http.StatusBadRequest)
		return
	}
	err = g.put(line)
	if g.putErrors.changed("reports", err) {
		g.log.Warn("rejecting reports", "err", err)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	w.WriteHeader(http.StatusCreated)
}

// readReport validates a report, and returns its JSON on one line.
func readReport(r io.Reader) ([]byte, error) {
	body, err := io.ReadAll(r)
	if err != nil {
		return nil, err
	}
	var report page.Report
	if err := json.Unmarshal(body, &report); err != nil {
		return nil, err
	}
	if err := report.Validate(); err != nil {
		return nil, err
	}
	var line bytes.Buffer
	err = json.Compact(&line, body)
	return line.Bytes(), err
}

var errNoRelay = errors.New("no relay node is available")

// put adds a line to the outbox of the first available node.
func (g *gateway) put(line []byte) error {
	err := errNoRelay
	for _, o := range g.outboxes {
		if !o.relay.alive.Load() {
			continue
		}
		if err = o.bucket.Put(line); err == nil {
			return nil
		}
	}
	return err
}
