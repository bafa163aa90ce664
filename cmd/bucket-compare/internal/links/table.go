//go:build linux

package links

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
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
	tables := []struct {
		caption string
		head    []string
		rows    [][]string
	}{
		{"Time until the last file has arrived, and in brackets IP bytes per payload byte:", append(slices.Clone(head), "bare time"), backlogs},
		{"IP bytes in steady operation, and in brackets the median latency:", head, steadies},
		{"IP bytes for the second version of a file:", head, versions},
		{"A tree that stays at the site; rsync runs with -az, and the site's own costs are from the first run:", head, trees},
	}
	for _, t := range tables {
		if len(t.rows) > 0 {
			fmt.Fprintf(w, "\n%s\n", t.caption)
			harness.PrintTable(w, t.head, t.rows, 2, len(t.head))
		}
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
		times = append(times, t.result.took)
		bytes = append(bytes, t.result.bytes)
		releases = append(releases, t.result.release)
	}
	return w.format(result{
		took:    harness.Median(times),
		bytes:   harness.Median(bytes),
		release: harness.Median(releases),
		detail:  runs[0].result.detail,
	})
}
