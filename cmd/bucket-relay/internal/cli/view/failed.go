package view

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// errorLines is how many lines of a command's output a row shows. The last line of ffmpeg names no cause.
const errorLines = 6

// PrintFailed prints files that have failed at their consumers. Below each row is the end of what the command has
// printed, or with wide all that is known.
func PrintFailed(w io.Writer, files []httpapi.DeadFile, wide bool) {
	t := console.NewTable("ID", "NAME", "WORKER", console.Right+"AGE", console.Right+"ATTEMPTS", "WHY")
	for _, f := range files {
		attempts := "-"
		if f.Attempts > 0 {
			attempts = strconv.Itoa(f.Attempts)
		}
		t.Add(f.ID, f.Name, WithID(f.CollectorName, f.Collector, wide), console.Age(time.Since(f.At)), attempts, f.WithoutOutput().Reason)
	}
	var table strings.Builder
	t.Print(&table)
	rows := slices.Collect(strings.Lines(table.String()))
	fmt.Fprint(w, rows[0])
	var notes []string
	for i, f := range files {
		fmt.Fprint(w, rows[i+1])
		for _, line := range outputLines(f.Output, wide) {
			fmt.Fprintf(w, "    | %s\n", console.Printable(line))
		}
		if f.Note != "" && !slices.Contains(notes, f.Note) {
			notes = append(notes, f.Note)
		}
	}
	for _, note := range notes {
		fmt.Fprintln(w, console.Printable(note))
	}
}

// outputLines returns the last lines that are not blank. A carriage return ends a line too, as in a progress display.
func outputLines(output string, isWhole bool) []string {
	lines := strings.FieldsFunc(output, func(r rune) bool { return r == '\n' || r == '\r' })
	lines = slices.DeleteFunc(lines, func(line string) bool { return strings.TrimSpace(line) == "" })
	if isWhole {
		return lines
	}
	return lines[max(0, len(lines)-errorLines):]
}
