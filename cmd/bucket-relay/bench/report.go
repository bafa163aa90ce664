package bench

import (
	"encoding/json"
	"slices"
	"time"
)

// Report is what Run found. Its JSON is for programs: names are added, never changed or taken away.
type Report struct {
	Version     string    `json:"version"`
	Started     time.Time `json:"started"`
	TookSeconds float64   `json:"took_s"`
	Runs        int       `json:"runs"`
	Key         bool      `json:"key"` // the nodes had a network key
	Machine     Machine   `json:"machine"`
	Sources     string    `json:"sources"`            // how they are made, in words
	Warnings    []string  `json:"warnings,omitempty"` // why the figures may mean less than they seem to
	Rows        []Row     `json:"rows"`
}

// Row is one workload.
type Row struct {
	Workload
	// Error, if not empty, says why it could not be measured. Nothing but Workload
	// and Against is set then.
	Error string `json:"error,omitempty"`
	// Limit is that of the best durable copy in one process. Queue and Backlog have none.
	Limit Limit `json:"limit,omitzero"`
	// Floor is the seconds of that copy with a relay's claims and digests, but no wire and
	// no ledger. Small and Medium have one.
	Floor Spread `json:"floor_s,omitempty"`
	Relay Relay  `json:"relay"`
	// Against says what Ratio is to: "limit" or "small".
	Against Name `json:"against"`
	// Ratio is how much of the limit the relay reaches: 1 is as fast, 0.5 takes twice
	// the time. For Latency it is that of the medians of single files, for Queue and
	// Backlog that of the rate to Small's in the same run; none if Small has failed.
	Ratio Spread `json:"ratio"`
}

// newRow returns the row of a workload that is not measured yet.
func newRow(w Workload) Row {
	if w.prefilled() {
		return Row{Workload: w, Against: Small}
	}
	return Row{Workload: w, Against: "limit"}
}

// Limit is what the copy in one process made of a workload.
type Limit struct {
	Times
	CPUSeconds Spread   `json:"cpu_s"` // user and system
	Best       string   `json:"best"`  // how it synced and how many parts it copied at a time, as "syncfs x16"
	Ways       []Timing `json:"ways"`  // has Best alone
}

// Timing is what a way to copy took in each run.
type Timing struct {
	Way     string    `json:"way"`
	Seconds []float64 `json:"seconds"`
}

// Times are what a workload took in each run.
type Times struct {
	Seconds Spread `json:"seconds"` // for all files; of Latency, for the median one
	// Of Latency alone: the delays of its files.
	Latency struct {
		P50 Spread `json:"p50"`
		P99 Spread `json:"p99"`
		Max Spread `json:"max"`
	} `json:"latency,omitzero"`
}

// Relay is what two nodes made of a workload.
type Relay struct {
	// Times are from the first rename into the outbox until the last file is visible
	// in the inbox and no claim is left. For Queue and Backlog, from the start of the
	// uploader's process; for Latency, from rename to visible.
	Times
	ByRun        []float64 `json:"by_run"`            // Seconds, of each run
	Arrived      int       `json:"arrived,omitempty"` // files
	FirstSeconds Spread    `json:"first_s"`           // until the first file is visible
	DropSeconds  Spread    `json:"drop_s"`            // of the renames into the outbox
	ReadySeconds Spread    `json:"ready_s"`           // from the start of a node until it is ready; the slower of the two
	Uploader     Usage     `json:"uploader"`
	Collector    Usage     `json:"collector"`
}

// Usage is what a process used from its start to its end.
type Usage struct {
	CPUSeconds Spread `json:"cpu_s"`          // user and system
	PeakRSS    Spread `json:"peak_rss_bytes"` // the most memory at a time; 0 where it is not known
}

// compare adds the ratio of the run that was just measured.
func (r *Row) compare(rows []Row) {
	last := func(s Spread) float64 { return s[len(s)-1] }
	if !r.prefilled() {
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

// addDelays adds those of the files of one run.
func (t *Times) addDelays(delays Spread) {
	l := &t.Latency
	l.P50, l.P99, l.Max = append(l.P50, delays.At(0.5)), append(l.P99, delays.At(0.99)), append(l.Max, delays.At(1))
	t.Seconds = append(t.Seconds, delays.At(0.5))
}

// Spread is what the runs gave, in their order. Its JSON is the middle and the ends:
// {"median": 2, "min": 1, "max": 5}.
type Spread []float64

// At returns the value that a share of the others lies below: 0 gives the lowest, 0.5
// the median, 1 the highest. None give 0.
func (s Spread) At(share float64) float64 {
	if len(s) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(s))
	if share == 0.5 { // of an even number, the mean of the two in the middle
		return (sorted[(len(s)-1)/2] + sorted[len(s)/2]) / 2
	}
	return sorted[int(share*float64(len(s)-1)+0.5)]
}

// MarshalJSON implements json.Marshaler.
func (s Spread) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]float64{"median": s.At(0.5), "min": s.At(0), "max": s.At(1)})
}
