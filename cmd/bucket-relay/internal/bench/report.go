package bench

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
)

// Report is the result of Run. Programs read its JSON, so fields may be added but never renamed or
// removed.
type Report struct {
	Version     string    `json:"version"`
	Started     time.Time `json:"started"`
	TookSeconds float64   `json:"took_s"`
	Runs        int       `json:"runs"`
	Key         bool      `json:"key"` // the nodes had a network key
	Machine     Machine   `json:"machine"`
	Sources     string    `json:"sources"`            // describes how the source files are prepared
	Warnings    []string  `json:"warnings,omitempty"` // why the results may be unrepresentative
	Rows        []Row     `json:"rows"`
}

// Row holds the results of one workload.
type Row struct {
	Workload
	// Error, if not empty, is why the workload failed. Only Workload and Against are then set.
	Error string `json:"error,omitempty"`
	// Limit is the result of the fastest durable copy in one process. It is absent unless Against is "limit".
	Limit Limit `json:"limit,omitzero"`
	// Floor is the time in seconds of the same copy as Limit plus a relay's claims and digests,
	// without the network and the ledger. Only Small and Medium have a floor.
	Floor Spread `json:"floor_s,omitempty"`
	Relay Relay  `json:"relay"`
	// Default is the result of the same workload without `acknowledge: processed`. It is absent unless Against is
	// "default".
	Default Relay `json:"default,omitzero"`
	// Against names the baseline of Ratio: "limit" for this row's Limit, "default" for its Default, or "small"
	// for the relay's result in the workload Small.
	Against Name `json:"against"`
	// Ratio is the relay's speed relative to the limit: 1 is equally fast, and 0.5 takes twice as long.
	// For Latency it compares the median times of single files. If Against is "small", it compares the rate
	// with Small's rate in the same run, and is empty if Small failed.
	Ratio Spread `json:"ratio"`
}

// newRow returns the row of a workload that is not measured yet.
func newRow(w Workload) Row {
	if w.againstSmall() {
		return Row{Workload: w, Against: Small}
	}
	if w.againstDefault() {
		return Row{Workload: w, Against: "default"}
	}
	return Row{Workload: w, Against: "limit"}
}

// Limit holds the results of the copy in one process.
type Limit struct {
	Times
	CPUSeconds Spread   `json:"cpu_s"` // user and system
	Best       string   `json:"best"`  // sync method and concurrency, such as "syncfs x16"
	Ways       []Timing `json:"ways"`  // contains only Best
}

// Timing holds the time of one copy method in each run.
type Timing struct {
	Way     string    `json:"way"`
	Seconds []float64 `json:"seconds"`
}

// Times holds a workload's time in each run.
type Times struct {
	Seconds Spread `json:"seconds"` // for all files; for Latency, the median per file
	// Latency has percentiles of the time per file. It is set only for the workload Latency.
	Latency struct {
		P50 Spread `json:"p50"`
		P99 Spread `json:"p99"`
		Max Spread `json:"max"`
	} `json:"latency,omitzero"`
}

// Relay holds the results of the two nodes.
type Relay struct {
	// Times run from the first rename into the outbox until the last file is visible in the inbox and the
	// queue is empty. For Queue and Backlog, they start with the uploader's process. For Latency, they run
	// from each file's rename until the file is visible. If Against is "default", they end when the consumer
	// has the last file, or the inbox if there is no consumer.
	Times
	// ReleasedSeconds is the time until the uploader has deleted its last file. It is set only with a consumer.
	ReleasedSeconds Spread `json:"released_s,omitempty"`

	ByRun        []float64 `json:"by_run"`            // the individual values of Seconds
	Arrived      int       `json:"arrived,omitempty"` // files
	FirstSeconds Spread    `json:"first_s"`           // until the first file is visible
	DropSeconds  Spread    `json:"drop_s"`            // spent on renames into the outbox
	ReadySeconds Spread    `json:"ready_s"`           // from the start of a node until it is ready; the slower of the two
	Uploader     Usage     `json:"uploader"`
	Collector    Usage     `json:"collector"`
}

// Usage holds the resources that a process used during its lifetime.
type Usage struct {
	CPUSeconds Spread `json:"cpu_s"`          // user and system
	PeakRSS    Spread `json:"peak_rss_bytes"` // 0 if unknown
}

// compare adds the ratio of the run that was just measured.
func (r *Row) compare(rows []Row) {
	last := func(s Spread) float64 { return s[len(s)-1] }
	if r.againstDefault() {
		r.Ratio = append(r.Ratio, last(r.Default.Seconds)/last(r.Relay.Seconds))
		return
	}
	if !r.againstSmall() {
		r.Ratio = append(r.Ratio, last(r.Limit.Seconds)/last(r.Relay.Seconds))
		return
	}
	for _, small := range rows {
		if small.Name == Small && len(small.Relay.Seconds) > 0 {
			rate := float64(r.Files) / last(r.Relay.Seconds)
			r.Ratio = append(r.Ratio, rate/(float64(small.Files)/last(small.Relay.Seconds)))
		}
	}
}

// addDelays records the per-file latencies of one run.
func (t *Times) addDelays(delays Spread) {
	l := &t.Latency
	l.P50 = append(l.P50, delays.At(0.5))
	l.P99 = append(l.P99, delays.At(0.99))
	l.Max = append(l.Max, delays.At(1))
	t.Seconds = append(t.Seconds, delays.At(0.5))
}

// Spread holds one value per run, in order. Its JSON form has the median and the extremes: {"median":
// 2, "min": 1, "max": 5}.
type Spread []float64

// At returns a quantile: 0 is the minimum, 0.5 the median and 1 the maximum. It returns 0 for an empty
// Spread.
func (s Spread) At(share float64) float64 {
	if len(s) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(s))
	if share == 0.5 { // for an even count, the mean of the two middle values
		return (sorted[(len(s)-1)/2] + sorted[len(s)/2]) / 2
	}
	return sorted[int(share*float64(len(s)-1)+0.5)]
}

// MarshalJSON implements json.Marshaler.
func (s Spread) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]float64{"median": s.At(0.5), "min": s.At(0), "max": s.At(1)})
}

// Print prints a human-readable report, optionally as Markdown.
func Print(w io.Writer, r Report, markdown bool) {
	table := console.NewTable("WORKLOAD", ">FILES", ">LIMIT", ">RELAY", ">RATIO", ">RATE", ">FIRST", ">CPU", ">PEAK RSS")
	m := r.Machine
	notes := []string{
		"limit: the fastest durable copy in one process; ratio: the relay's speed relative to the limit (without a limit: relative to small, or to the default below)",
		"medians of " + console.Count(r.Runs, "run", "runs") + "; first: time until the first file is visible; CPU and peak RSS: sender + receiver",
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
	notes := []string{fmt.Sprintf("%s: the default takes %s, and its sender has a peak RSS of %s",
		r.Name, timeText(r.Default.Seconds), console.Bytes(int64(r.Default.Uploader.PeakRSS.At(0.5))))}
	if len(r.Relay.ReleasedSeconds) > 0 {
		notes = append(notes, fmt.Sprintf("%s: the sender has released all files after %s; with the default, after %s",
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
