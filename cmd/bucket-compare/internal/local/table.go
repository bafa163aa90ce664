//go:build linux

package local

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
)

func printTable(w io.Writer, loads []load, tools []*tool) {
	head := []string{""}
	for _, l := range loads {
		head = append(head, fmt.Sprintf("%d x %s", l.files, harness.FormatSize(l.bytes)))
	}
	var rows [][]string
	for _, t := range tools {
		row := []string{t.name}
		for _, l := range loads {
			row = append(row, rate(l, t.seconds[l.workload]))
		}
		rows = append(rows, append(row, t.powerCut, t.backlog))
	}
	harness.PrintTable(w, append(head, "after a power cut", "backlog"), rows, 1, 1+len(loads))
	fmt.Fprintln(w)
}

// printBatches reports how many files each broker's consumer wrote per sync.
func printBatches(w io.Writer, loads []load, tools []*tool) {
	for _, t := range tools {
		var sizes []string
		for _, l := range loads {
			if seconds, syncs := t.seconds[l.workload], t.syncs[l.workload]; syncs > 0 && !slices.Contains(seconds, math.Inf(1)) {
				sizes = append(sizes, fmt.Sprintf("%.0f of %s", float64(l.files*len(seconds))/float64(syncs), harness.FormatSize(l.bytes)))
			}
		}
		if len(sizes) > 0 {
			fmt.Fprintf(w, "- Files per consumer sync (%s): %s.\n", t.name, strings.Join(sizes, ", "))
		}
	}
}

// rate formats the median throughput and, for several runs, the lowest and the highest.
func rate(l load, seconds []float64) string {
	if len(seconds) == 0 {
		return "-"
	}
	amount := float64(l.files)
	unit := "/s"
	if l.files == 1 {
		amount = float64(l.bytes) / (1 << 20)
		unit = " MiB/s"
	}
	slowest := slices.Max(seconds)
	fastest := slices.Min(seconds)
	if math.IsInf(slowest, 1) {
		return "failed"
	}
	text := fmt.Sprintf("%.0f%s", amount/harness.Median(seconds), unit)
	if len(seconds) > 1 {
		text += fmt.Sprintf(" (%.0f-%.0f)", amount/slowest, amount/fastest)
	}
	return text
}

// printNotes prints the figures that are measured only for bucket-relay.
func printNotes(w io.Writer, r report) {
	for _, row := range r.Rows {
		relay := row.Relay
		switch row.Name {
		case "latency":
			fmt.Fprintf(w, "- A file in an idle outbox reaches the inbox in %.1f ms (p99 %.1f ms). The best durable copy takes %.1f ms (p99 %.1f ms).\n",
				1e3*relay.Latency.P50.Median, 1e3*relay.Latency.P99.Median, 1e3*row.Limit.Latency.P50.Median, 1e3*row.Limit.Latency.P99.Median)
		case "queue":
			fmt.Fprintf(w, "- With a backlog of %d files of 1 KiB at startup, the first file arrives after %.2f s and the rest at %.0f files/s. Peak memory is %.0f MiB for the sender and %.0f MiB for the receiver.\n",
				row.Files, relay.First.Median, float64(row.Files)/relay.Seconds.Median,
				relay.Uploader.Memory.Median/(1<<20), relay.Collector.Memory.Median/(1<<20))
		}
	}
}
