package bench

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
)

// Name tells workloads apart.
type Name string

// The workloads, in the order in which they are measured.
const (
	Small   Name = "small"   // many files of 1 KiB
	Medium  Name = "medium"  // many files of 100 KiB
	Large   Name = "large"   // one large file
	Latency Name = "latency" // a file now and then, into an idle relay
	Queue   Name = "queue"   // a backlog that waits when the uploader starts, until it is gone
	Backlog Name = "backlog" // a far longer one
)

// Workload is a number of files of one size, and when they are there.
type Workload struct {
	Name      Name          `json:"name"`
	Files     int           `json:"files"`
	FileBytes int64         `json:"file_bytes"`
	Every     time.Duration `json:"every_ns,omitempty"` // Latency: between one file and the next
}

// minLargeBytes is the smallest that Large is scaled to: a relay sends smaller files in another way.
const minLargeBytes = 16 << 20

// Standard returns all workloads at their full size.
func Standard() []Workload {
	return []Workload{
		{Name: Small, Files: 10_000, FileBytes: 1 << 10},
		{Name: Medium, Files: 10_000, FileBytes: 100 << 10},
		{Name: Large, Files: 1, FileBytes: 2 << 30},
		{Name: Latency, Files: 400, FileBytes: 1 << 10, Every: 50 * time.Millisecond},
		{Name: Queue, Files: 200_000, FileBytes: 1 << 10},
		{Name: Backlog, Files: 1_000_000, FileBytes: 1 << 10},
	}
}

// Quick returns all workloads at a size that takes seconds.
func Quick() []Workload {
	return []Workload{
		{Name: Small, Files: 1_000, FileBytes: 1 << 10},
		{Name: Medium, Files: 300, FileBytes: 100 << 10},
		{Name: Large, Files: 1, FileBytes: 256 << 20},
		{Name: Latency, Files: 40, FileBytes: 1 << 10, Every: 50 * time.Millisecond},
		{Name: Queue, Files: 5_000, FileBytes: 1 << 10},
		{Name: Backlog, Files: 50_000, FileBytes: 1 << 10},
	}
}

// Pick returns those of all workloads that have these names, scaled: a scale of 0.1 gives a tenth of
// the files, or of the one file's bytes. Queue and Backlog bring Small along, which they
// are compared with.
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
			return nil, fmt.Errorf("unknown workload %q: want one or more of small, medium, large, latency, queue, backlog", name)
		}
		wanted[all[at].Name] = true
		wanted[Small] = wanted[Small] || all[at].prefilled()
	}
	all = slices.DeleteFunc(slices.Clone(all), func(w Workload) bool { return !wanted[w.Name] })
	for i := range all {
		if w := &all[i]; w.Name == Large {
			w.FileBytes = max(int64(math.Round(float64(w.FileBytes)*scale)), minLargeBytes)
		} else {
			w.Files = max(int(math.Round(float64(w.Files)*scale)), 1)
		}
	}
	return all, nil
}

// waits reports whether the files lie in the outbox before the uploader starts.
// There is no limit to that; its rate is compared with that of Small.
func (w Workload) prefilled() bool { return w.Name == Queue || w.Name == Backlog }
