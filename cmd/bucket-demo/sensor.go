package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-demo/page"
)

func newSensor() *cobra.Command {
	s := &sensor{client: &http.Client{Timeout: 10 * time.Second}} // a report that times out is sent again
	var interval time.Duration
	var show bool
	cmd := &cobra.Command{
		Use:   "sensor",
		Short: "Report the load of this machine to the gateway",
		Long: `Report the load average of this machine, over 1, 5 and 15 minutes, to a gateway.

The sensor keeps up to 3,600 reports that the gateway has not accepted, and retries
them. If a response is lost, the report is sent twice with the same "seq" value.`,
		Args: args(cobra.NoArgs),
	}
	cmd.Flags().StringVar(&s.url, "gateway", "http://127.0.0.1:10091/report", "URL to post reports to")
	cmd.Flags().DurationVar(&interval, "interval", time.Second, "time between reports")
	cmd.Flags().BoolVar(&show, "print", false, "print each report that the gateway accepts")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if interval < time.Millisecond {
			return usageError{fmt.Errorf("--interval %s: want at least 1ms", interval)}
		}
		if _, err := loadAverage(); err != nil {
			return err
		}
		s.log = newLogger(cmd.ErrOrStderr())
		s.echo = io.Discard
		if show {
			s.echo = cmd.OutOrStdout()
		}
		every(cmd.Context(), interval, func() { s.sample(cmd.Context()) })
		return nil
	}
	return cmd
}

// maxPending limits the reports that wait for the gateway. The oldest are dropped first.
const maxPending = 3600

// sensor sends load reports to a gateway.
type sensor struct {
	url    string
	client *http.Client
	log    *slog.Logger
	echo   io.Writer // receives each accepted report as a line

	seq     uint64   // of the last report
	count   uint64   // of the reports since the start
	pending [][]byte // not yet accepted by the gateway, oldest first
	failing bool     // the last attempt failed and was logged
}

// sample creates one report and sends all pending reports.
func (s *sensor) sample(ctx context.Context) {
	load, err := loadAverage()
	if err != nil {
		s.log.Error("cannot read the load average", "err", err)
		return
	}
	host, _ := os.Hostname() // the host name is optional
	now := time.Now().UTC()
	s.seq = max(s.seq+1, uint64(now.UnixMilli())) // based on the clock, so numbers are not reused after a restart
	s.count++
	report, err := json.Marshal(page.Report{Host: host, Seq: s.seq, Time: now, Load: load, Count: s.count})
	if err != nil {
		s.log.Error("cannot encode report", "err", err)
		return
	}
	s.pending = append(s.pending, report)
	if lost := len(s.pending) - maxPending; lost > 0 {
		s.log.Error("buffer is full; dropping the oldest reports", "reports", lost)
		s.pending = s.pending[lost:]
	}
	s.send(ctx)
}

// send posts the pending reports in order and stops at the first failure.
func (s *sensor) send(ctx context.Context) {
	for len(s.pending) > 0 {
		err := s.post(ctx, s.pending[0])
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			if !s.failing {
				s.log.Warn("cannot send reports to the gateway; will retry", "err", err)
			}
			s.failing = true
			return
		}
		_, _ = fmt.Fprintf(s.echo, "%s\n", s.pending[0])
		s.pending = s.pending[1:]
	}
	if s.failing {
		s.log.Info("gateway is accepting reports again")
	}
	s.failing = false
}

func (s *sensor) post(ctx context.Context, report []byte) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, s.url, bytes.NewReader(report))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := s.client.Do(req)
	if err != nil {
		return err
	}
	_ = resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("gateway responded with %s", resp.Status)
	}
	return nil
}

// loadAverage returns the load of the machine over 1, 5 and 15 minutes.
func loadAverage() (load [3]float64, err error) {
	var text []byte
	switch runtime.GOOS {
	case "linux":
		text, err = os.ReadFile("/proc/loadavg")
	case "darwin":
		text, err = exec.Command("sysctl", "-n", "vm.loadavg").Output() // { 1.00 0.75 0.50 }
	default:
		err = fmt.Errorf("cannot read the load average on %s; the sensor needs Linux or macOS", runtime.GOOS)
	}
	if err != nil {
		return load, err
	}
	_, err = fmt.Sscan(strings.Trim(string(text), "{ "), &load[0], &load[1], &load[2])
	return load, err
}
