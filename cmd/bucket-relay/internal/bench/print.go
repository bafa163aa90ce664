package bench

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
)

// Print prints a human-readable report, optionally as Markdown.
func Print(w io.Writer, r Report, markdown bool) {
	table := console.NewTable("WORKLOAD", ">FILES", ">LIMIT", ">RELAY", ">RATIO", ">RATE", ">FIRST", ">CPU", ">PEAK RSS")
	m := r.Machine
	notes := []string{
		"limit: the fastest durable copy in one process; ratio: the relay's speed relative to the limit (without a limit: relative to small, or to the default below)",
		"medians of " + console.Count(r.Runs, "run", "runs") + "; first: time until the first file is visible; CPU and peak RSS: uploader + collector",
		fmt.Sprintf("machine: %s, %s, %s, %s, %s", console.Count(m.Cores, "core", "cores"), m.CPU, m.Kernel, m.Platform, m.Go),
		"disk: " + m.FileSystem,
		fmt.Sprintf("bucket-relay %s, %s, took %s", r.Version, r.Started.Format(time.RFC3339), console.Age(console.Seconds(r.TookSeconds))),
	}
	if r.Key {
		notes = append(notes, "the nodes had a network key: files were sent over TLS")
	}
	for _, row := range r.Rows {
		table.Add(benchRow(row)...)
		if len(row.Floor) > 0 {
			notes = append(notes, fmt.Sprintf("%s: the floor, a copy with the relay's claims and checksums, takes %s", row.Name, timeText(row.Floor)))
		}
		if len(row.Default.Seconds) > 0 {
			notes = append(notes, defaultNotes(row)...)
		}
		if row.Name == Latency {
			relay, limit := row.Relay.Latency, row.Limit.Latency
			notes = append(notes, fmt.Sprintf("latency: p99 %s, at most %s; for the limit, %s and %s",
				timeText(relay.P99), timeText(relay.Max), timeText(limit.P99), timeText(limit.Max)))
		}
	}
	for _, warning := range r.Warnings {
		notes = append(notes, "warning: "+warning)
	}
	print, bullet := table.Print, ""
	if markdown {
		print = table.Markdown
		bullet = "- "
	}
	print(w)
	fmt.Fprintln(w, "\n"+bullet+strings.Join(notes, "\n"+bullet))
}

// defaultNotes compares a workload with the same workload without `acknowledge: processed`.
func defaultNotes(r Row) []string {
	notes := []string{fmt.Sprintf("%s: the default takes %s, and its uploader has a peak RSS of %s",
		r.Name, timeText(r.Default.Seconds), console.Bytes(int64(r.Default.Uploader.PeakRSS.At(0.5))))}
	if len(r.Relay.ReleasedSeconds) > 0 {
		notes = append(notes, fmt.Sprintf("%s: the uploader has released all files after %s; with the default, after %s",
			r.Name, timeText(r.Relay.ReleasedSeconds), timeText(r.Default.ReleasedSeconds)))
	}
	return notes
}

// benchRow formats the table row of one workload.
func benchRow(r Row) []string {
	files := fmt.Sprintf("%d x %s", r.Files, console.Bytes(r.FileBytes))
	if r.Error != "" {
		return []string{string(r.Name), files, "-", "FAILED", "-", "-", "-", "-", "-"}
	}
	seconds := r.Relay.Seconds.At(0.5)
	rate := "-"
	switch r.Name {
	case Latency:
	case Large:
		rate = console.Bytes(int64(float64(r.FileBytes)/seconds)) + "/s"
	default:
		rate = fmt.Sprintf("%.0f/s", float64(r.Files)/seconds)
	}
	up, down := r.Relay.Uploader, r.Relay.Collector
	return []string{
		string(r.Name), files, timeText(r.Limit.Seconds), timeText(r.Relay.Seconds),
		fmt.Sprintf("%.2f (%.2f-%.2f)", r.Ratio.At(0.5), r.Ratio.At(0), r.Ratio.At(1)), rate, timeText(r.Relay.FirstSeconds),
		fmt.Sprintf("%.2f + %.2f s", up.CPUSeconds.At(0.5), down.CPUSeconds.At(0.5)),
		console.Bytes(int64(up.PeakRSS.At(0.5))) + " + " + console.Bytes(int64(down.PeakRSS.At(0.5))),
	}
}

// timeText formats the median of times in seconds, or returns "-" if there are none.
func timeText(s Spread) string {
	median := s.At(0.5)
	switch {
	case len(s) == 0:
		return "-"
	case median < 0.1:
		return fmt.Sprintf("%.2f ms", 1000*median)
	}
	return fmt.Sprintf("%.2f s", median)
}
