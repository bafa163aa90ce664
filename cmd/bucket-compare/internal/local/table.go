package main

import (
	"context"
	"fmt"
	"io"
	"math"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

func printTable(w io.Writer, loads []load, tools []*tool) {
	heads := []string{"", "after a power cut", "backlog"}
	rules := []string{"---", "---", "---"}
	for i, l := range loads {
		head := fmt.Sprintf("%d x %s", l.files, size(l.bytes))
		heads, rules = slices.Insert(heads, 1+i, head), slices.Insert(rules, 1+i, "--:")
	}
	fmt.Fprintln(w) // Markdown needs an empty line after a comment
	line := func(cells []string) { fmt.Fprintln(w, "| "+strings.Join(cells, " | ")+" |") }
	line(heads)
	line(rules)
	for _, t := range tools {
		cells := []string{t.name}
		for _, l := range loads {
			cells = append(cells, rate(l, t.seconds[l.workload]))
		}
		line(append(cells, t.powerCut, t.backlog))
	}
	fmt.Fprintln(w)
}

// printBatches reports how many files each broker's consumer wrote per sync.
func printBatches(w io.Writer, loads []load, tools []*tool) {
	for _, t := range tools {
		var sizes []string
		for _, l := range loads {
			if seconds, syncs := t.seconds[l.workload], t.syncs[l.workload]; syncs > 0 && !slices.Contains(seconds, math.Inf(1)) {
				sizes = append(sizes, fmt.Sprintf("%.0f of %s", float64(l.files*len(seconds))/float64(syncs), size(l.bytes)))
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
	amount, unit := float64(l.files), "/s"
	if l.files == 1 {
		amount, unit = float64(l.bytes)/(1<<20), " MiB/s"
	}
	s := slices.Sorted(slices.Values(seconds))
	if math.IsInf(s[len(s)-1], 1) {
		return "failed"
	}
	median := (s[(len(s)-1)/2] + s[len(s)/2]) / 2
	text := fmt.Sprintf("%.0f%s", amount/median, unit)
	if len(s) > 1 {
		text += fmt.Sprintf(" (%.0f-%.0f)", amount/s[len(s)-1], amount/s[0])
	}
	return text
}

func size(bytes int64) string {
	for _, unit := range []string{"B", "KiB", "MiB"} {
		if bytes < 1<<10 {
			return fmt.Sprintf("%d %s", bytes, unit)
		}
		bytes >>= 10
	}
	return fmt.Sprintf("%d GiB", bytes)
}

// printNotes prints the figures that are measured only for bucket-relay, and the test setup.
func printNotes(w io.Writer, r report, versions string, took time.Duration) {
	for _, row := range r.Rows {
		relay := row.Relay
		switch row.Name {
		case "latency":
			fmt.Fprintf(w, "- A file in an idle outbox reaches the inbox in %.1f ms (p99 %.1f ms). The best durable copy takes %.1f ms (p99 %.1f ms).\n",
				1e3*relay.Latency.P50.Median, 1e3*relay.Latency.P99.Median, 1e3*row.Limit.Latency.P50.Median, 1e3*row.Limit.Latency.P99.Median)
		case "queue":
			fmt.Fprintf(w, "- With a backlog of %d files of 1 KiB at startup, the first file arrives after %.2f s and the rest at %.0f files/s. Peak memory is %.0f MiB for the uploader and %.0f MiB for the collector.\n",
				row.Files, relay.First.Median, float64(row.Files)/relay.Seconds.Median, relay.Uploader.Memory.Median/(1<<20), relay.Collector.Memory.Median/(1<<20))
		}
	}
	runs := "One run"
	if r.Runs > 1 {
		runs = fmt.Sprintf("Median of %d runs, with the slowest and the fastest in brackets", r.Runs)
	}
	fmt.Fprintf(w, "- %s. Measured on %s in %v with bucket-relay %s, %s, %d cores, %s, %s, %s.\n\n", runs, r.Started.Format(time.DateOnly),
		took.Round(time.Second), r.Version, versions, r.Machine.Cores, r.Machine.CPU, r.Machine.Kernel, r.Machine.Disk)
}

// versions returns the versions that the other tools report.
func (s setup) versions(ctx context.Context) (string, error) {
	number := regexp.MustCompile(`\d+\.\d+\.\d+`)
	var all []string
	for name, program := range map[string]string{"NSQ": filepath.Join(s.bin, "nsqd"), "NATS": filepath.Join(s.bin, "nats-server"), "rsync": "rsync"} {
		out, err := exec.CommandContext(ctx, program, "--version").Output()
		if err != nil {
			return "", fmt.Errorf("%s: %w", name, err)
		}
		all = append(all, name+" "+number.FindString(string(out)))
	}
	slices.Sort(all)
	return strings.Join(all, ", "), nil
}
