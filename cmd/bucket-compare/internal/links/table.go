//go:build linux

package main

import (
	"fmt"
	"io"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"
)

// printTables prints one table each for the backlogs, the steady workloads, the new versions and the trees.
func printTables(w io.Writer, workloads []*workload, tools []*tool, trials []*trial) {
	var backlogs, steadies, versions, trees [][]string
	for _, load := range workloads {
		row := []string{"`" + load.profile.Name + "`", load.title}
		for _, tool := range tools {
			runs := slices.DeleteFunc(slices.Clone(trials), func(t *trial) bool { return t.workload != load || t.tool != tool })
			row = append(row, formatCell(load, runs))
		}
		switch {
		case load.copies:
			trees = append(trees, row)
		case load.replaces:
			versions = append(versions, row)
		case load.class == steady:
			steadies = append(steadies, row)
		case load.bare > 0:
			backlogs = append(backlogs, append(row, fmt.Sprintf("%.1f s", load.bare.Seconds())))
		default:
			backlogs = append(backlogs, append(row, ""))
		}
	}
	head := []string{"Link", "Workload"}
	for _, tool := range tools {
		head = append(head, tool.title)
	}
	printTable(w, "Time until the last file has arrived, and in brackets IP bytes per payload byte:", append(slices.Clone(head), "bare time"), backlogs)
	printTable(w, "IP bytes in steady operation, and in brackets the median latency:", head, steadies)
	printTable(w, "IP bytes for the second version of a file:", head, versions)
	printTable(w, "A tree that stays at the site; rsync runs with -az, and the site's own costs are from the first run:", head, trees)
}

func printTable(w io.Writer, caption string, head []string, rows [][]string) {
	if len(rows) == 0 {
		return
	}
	fmt.Fprintf(w, "\n%s\n\n| %s |\n|---|---|%s\n", caption, strings.Join(head, " | "), strings.Repeat("--:|", len(head)-2))
	for _, row := range rows {
		fmt.Fprintf(w, "| %s |\n", strings.Join(row, " | "))
	}
}

// formatCell formats the medians of the runs, unless one of them failed.
func formatCell(w *workload, runs []*trial) string {
	var times, releases []time.Duration
	var bytes []float64
	for _, t := range runs {
		if t.err != nil {
			return "failed"
		}
		times, bytes, releases = append(times, t.result.took), append(bytes, t.result.bytes), append(releases, t.result.release)
	}
	return w.format(result{median(times), median(bytes), median(releases), runs[0].result.detail})
}

func median[T time.Duration | float64](values []T) T {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// printSetup prints when, where and with which versions the tables were measured.
func printSetup(w io.Writer, o options, versions []string, begun time.Time) {
	cpu, _ := os.ReadFile("/proc/cpuinfo") // an unreadable file is reported as unknown
	kernel, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	runs := "One run"
	if o.runs > 1 {
		runs = fmt.Sprintf("Median of %d runs", o.runs)
	}
	fmt.Fprintf(w, "\n%s. Measured on %s in %v with %s, %d cores, %s, Linux %s.\n\n", runs, begun.Format(time.DateOnly),
		time.Since(begun).Round(time.Second), strings.Join(versions, ", "), runtime.NumCPU(),
		find(cpu, `model name\s*: (.+)`), find(kernel, `(.+)`))
}

// find returns the group of the first match of pattern, or "unknown".
func find(text []byte, pattern string) string {
	if match := regexp.MustCompile(pattern).FindSubmatch(text); match != nil {
		return string(match[1])
	}
	return "unknown"
}
