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
	s := &sensor{client: &http.Client{Timeout: 10 * time.Second}} // a report is sent again after it
	var interval time.Duration
	var show bool
	cmd := &cobra.Command{
		Use:   "sensor",
		Short: "Report the load of this machine to the gateway",
		Long: `Report the load average of this machine, over 1, 5 and 15 minutes, to a gateway.

What the gateway does not take is kept, for the last hour of reports, and sent
again. A report whose answer was lost is sent twice; its seq tells.`,
		Args: args(cobra.NoArgs),
	}
	cmd.Flags().StringVar(&s.url, "gateway", "http://127.0.0.1:10091/report", "where to report")
	cmd.Flags().DurationVar(&interval, "interval", time.Second, "time between two reports")
	cmd.Flags().BoolVar(&show, "print", false, "print each report that the gateway took")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if interval < time.Millisecond {
			return usageError{fmt.Errorf("--interval %s: want at least 1ms", interval)}
		}
		if _, err := loadAverage(); err != nil {
			return err
		}
		s.log, s.echo = newLogger(cmd.ErrOrStderr()), io.Discard
		if show {
			s.echo = cmd.OutOrStdout()
		}
		every(cmd.Context(), interval, func() { s.sample(cmd.Context()) })
		return nil
	}
	return cmd
}

// maxKept bounds the reports that wait for a gateway; the oldest go first.
const maxPending = 3600

// sensor reports the load.
type sensor struct {
	url    string
	client *http.Client
	log    *slog.Logger
	echo   io.Writer // gets each report that was taken, a line

	seq     uint64   // of the last report
	pending [][]byte // not taken by the gateway, oldest first
	failing bool     // the last attempt failed; said once
}

// turn makes one report and sends what was not sent yet.
func (s *sensor) sample(ctx context.Context) {
	load, err := loadAverage()
	if err != nil {
		s.log.Error("load not known", "err", err)
		return
	}
	host, _ := os.Hostname() // a report without it is a report
	now := time.Now().UTC()
	s.seq = max(s.seq+1, uint64(now.UnixMilli())) // by the clock, so that another run goes on from there
	report, err := json.Marshal(page.Report{Host: host, Seq: s.seq, Time: now, Load: load})
	if err != nil {
		s.log.Error("report not made", "err", err)
		return
	}
	s.pending = append(s.pending, report)
	if lost := len(s.pending) - maxPending; lost > 0 {
		s.log.Error("reports given up, no gateway took them", "reports", lost)
		s.pending = s.pending[lost:]
	}
	s.send(ctx)
}

// send hands over the reports in their order, until one is not taken.
func (s *sensor) send(ctx context.Context) {
	for len(s.pending) > 0 {
		err := s.post(ctx, s.pending[0])
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			if !s.failing {
				s.log.Warn("gateway takes no reports, they are kept", "err", err)
			}
			s.failing = true
			return
		}
		_, _ = fmt.Fprintf(s.echo, "%s\n", s.pending[0])
		s.pending = s.pending[1:]
	}
	if s.failing {
		s.log.Info("gateway takes reports again")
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
		return fmt.Errorf("gateway answered %s", resp.Status)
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
		err = fmt.Errorf("%s has no load average to report", runtime.GOOS)
	}
	if err == nil {
		_, err = fmt.Sscan(strings.Trim(string(text), "{ "), &load[0], &load[1], &load[2])
	}
	return load, err
}
