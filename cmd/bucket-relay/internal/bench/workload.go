package bench

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
)

// Name identifies a workload.
type Name string

// The workloads, in the order in which they are measured.
const (
	Small          Name = "small"           // many files of 1 KiB
	Ordered        Name = "ordered"         // like Small, from an ordered outbox
	Medium         Name = "medium"          // many files of 100 KiB
	Large          Name = "large"           // one large file
	Latency        Name = "latency"         // single files into an idle relay
	Queue          Name = "queue"           // files that are in the outbox before the uploader starts
	Backlog        Name = "backlog"         // like Queue, with many more files
	OrderedBacklog Name = "ordered-backlog" // like Backlog, in an ordered outbox
	Processed      Name = "processed"       // like Small, with `acknowledge: processed` and a fast consumer
	ProcessedEach  Name = "processed-each"  // like Processed, with `each` as the consumer
	Retained       Name = "retained"        // like Processed, with more files and without a consumer
)

// Workload describes the number, size and timing of the files in one measurement.
type Workload struct {
	Name      Name          `json:"name"`
	Files     int           `json:"files"`
	FileBytes int64         `json:"file_bytes"`
	Every     time.Duration `json:"every_ns,omitempty"` // pause between files; only for Latency
}

// minLargeBytes is the lower bound for scaling Large, because a relay sends smaller files differently.
const minLargeBytes = 16 << 20

// maxRetained is the upper bound for scaling Retained, because a queue that retains this many files sends
// no more.
const maxRetained = 100_000

// Standard returns all workloads at their full size.
func Standard() []Workload {
	return []Workload{
		{Name: Small, Files: 10_000, FileBytes: 1 << 10},
		{Name: Ordered, Files: 10_000, FileBytes: 1 << 10},
		{Name: Medium, Files: 10_000, FileBytes: 100 << 10},
		{Name: Large, Files: 1, FileBytes: 2 << 30},
		{Name: Latency, Files: 400, FileBytes: 1 << 10, Every: 50 * time.Millisecond},
		{Name: Queue, Files: 200_000, FileBytes: 1 << 10},
		{Name: Backlog, Files: 1_000_000, FileBytes: 1 << 10},
		{Name: OrderedBacklog, Files: 1_000_000, FileBytes: 1 << 10},
		{Name: Processed, Files: 10_000, FileBytes: 1 << 10},
		{Name: ProcessedEach, Files: 2_000, FileBytes: 1 << 10},
		{Name: Retained, Files: maxRetained, FileBytes: 1 << 10},
	}
}

// Quick returns all workloads at a size that takes seconds.
func Quick() []Workload {
	return []Workload{
		{Name: Small, Files: 1_000, FileBytes: 1 << 10},
		{Name: Ordered, Files: 1_000, FileBytes: 1 << 10},
		{Name: Medium, Files: 300, FileBytes: 100 << 10},
		{Name: Large, Files: 1, FileBytes: 256 << 20},
		{Name: Latency, Files: 40, FileBytes: 1 << 10, Every: 50 * time.Millisecond},
		{Name: Queue, Files: 5_000, FileBytes: 1 << 10},
		{Name: Backlog, Files: 50_000, FileBytes: 1 << 10},
		{Name: OrderedBacklog, Files: 50_000, FileBytes: 1 << 10},
		{Name: Processed, Files: 1_000, FileBytes: 1 << 10},
		{Name: ProcessedEach, Files: 200, FileBytes: 1 << 10},
		{Name: Retained, Files: 5_000, FileBytes: 1 << 10},
	}
}

// Pick selects the named workloads from all and scales them. A scale of 0.1 yields a tenth of the
// files or, for Large, a tenth of the bytes. A workload whose baseline is Small also selects Small.
func Pick(all []Workload, names []string, scale float64) ([]Workload, error) {
	if len(names) == 0 {
		return nil, errors.New("no workload given")
	}
	if !(scale > 0 && scale <= 100) {
		return nil, fmt.Errorf("scale %v: want more than 0 and at most 100", scale)
	}
	wanted := make(map[Name]bool)
	for _, name := range names {
		at := slices.IndexFunc(all, func(w Workload) bool { return string(w.Name) == name })
		if at < 0 {
			return nil, fmt.Errorf("unknown workload %q: want one or more of small, medium, large, latency, queue, backlog, ordered, ordered-backlog, processed, processed-each, retained", name)
		}
		wanted[all[at].Name] = true
		wanted[Small] = wanted[Small] || all[at].againstSmall()
	}
	all = slices.DeleteFunc(slices.Clone(all), func(w Workload) bool { return !wanted[w.Name] })
	for i := range all {
		switch w := &all[i]; w.Name {
		case Large:
			w.FileBytes = max(int64(math.Round(float64(w.FileBytes)*scale)), minLargeBytes)
		case Retained:
			w.Files = min(max(int(math.Round(float64(w.Files)*scale)), 1), maxRetained)
		default:
			w.Files = max(int(math.Round(float64(w.Files)*scale)), 1)
		}
	}
	return all, nil
}

// prefilled reports whether the files are in the outbox before the uploader starts.
func (w Workload) prefilled() bool { return w.Name == Queue || w.isBacklog() }

func (w Workload) isBacklog() bool { return w.Name == Backlog || w.Name == OrderedBacklog }

func (w Workload) isOrdered() bool { return w.Name == Ordered || w.Name == OrderedBacklog }

func (w Workload) hasConsumer() bool { return w.Name == Processed || w.Name == ProcessedEach }

// againstDefault reports whether the workload uses `acknowledge: processed`. It has no Limit, and is compared
// with a relay without that setting instead.
func (w Workload) againstDefault() bool { return w.hasConsumer() || w.Name == Retained }

// againstSmall reports whether the workload has no Limit and is compared with Small instead.
func (w Workload) againstSmall() bool { return w.prefilled() || w.isOrdered() }
