package view

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// Jobs describes the outcomes of an account, as in "16 of 53 done, 2 failed, 1.2/s, about 30s left". The further counts
// follow the first.
func Jobs(j httpapi.Jobs, further ...string) string {
	text := strings.Join(slices.Insert(further, 0, fmt.Sprintf("%d of %d done", j.Done, j.Files())), ", ")
	if j.Failed > 0 {
		text += fmt.Sprintf(", %d failed", j.Failed)
	}
	if j.PerS > 0 {
		text += ", " + jobRate(j.PerS)
	}
	return text + pace(httpapi.Account{LeftS: j.LeftS})
}

// PrintRunning prints a table of running jobs, unless there are none.
func PrintRunning(w io.Writer, jobs []httpapi.RunningJob) {
	t := console.NewTable("FILE", "WORKER", "HOST", "RUNNING", "ATTEMPT", "LAST OUTPUT")
	for _, j := range jobs {
		running := "-"
		attempt := "-"
		if j.Attempt > 0 {
			running = console.Age(console.Seconds(j.RunningS))
			attempt = strconv.Itoa(j.Attempt)
		}
		t.Add(j.Name, j.Worker, cmp.Or(j.Host, "-"), running, attempt, cmp.Or(j.LastOutput, "-"))
	}
	if !t.Empty() {
		t.Print(w)
	}
}

// UnknownJobs names a worker that has not reported its jobs, as in "farm-518f09f0 (host laptop) has 2 jobs, and does not respond".
func UnknownJobs(u httpapi.UnknownJobs) string {
	worker := u.Worker
	if u.Host != "" {
		worker += " (host " + u.Host + ")"
	}
	return console.Printable(fmt.Sprintf("%s has %s, and %s", worker, console.Count(u.Jobs, "job", "jobs"), u.Reason))
}

// JobCounts sums up a list, as in "2 running, 37 waiting, 1 failed, 13 done; about 4h left".
func JobCounts(list httpapi.JobList) string {
	text := fmt.Sprintf("%d running", len(list.Running))
	if list.Sending > 0 {
		text += fmt.Sprintf(", %d with results in transit", list.Sending)
	}
	unknown := 0
	for _, u := range list.Unknown {
		unknown += u.Jobs
	}
	if unknown > 0 {
		text += fmt.Sprintf(", %d unknown", unknown)
	}
	text += fmt.Sprintf(", %d waiting, %d failed, %d done", list.Waiting, list.Failed, list.Done)
	return text + strings.Replace(pace(httpapi.Account{LeftS: list.LeftS}), ",", ";", 1)
}

// FailedAttempt describes a failed attempt, followed by the last lines of its output.
func FailedAttempt(f httpapi.FailedAttempt) (lines []string) {
	attempt := "an attempt"
	if f.Attempt > 0 {
		attempt = fmt.Sprintf("attempt %d", f.Attempt)
	}
	lines = []string{console.Printable(fmt.Sprintf("%s for %s has failed at %s: %s", attempt, f.Name, f.Inbox, f.Reason))}
	for _, line := range outputLines(f.Output, false) {
		lines = append(lines, "    | "+console.Printable(line))
	}
	return lines
}

// jobRate uses the shortest unit of time in which a job ends.
func jobRate(perS float64) string {
	switch {
	case perS >= 1:
		return fmt.Sprintf("%.1f/s", perS)
	case perS*60 >= 1:
		return fmt.Sprintf("%.1f/min", perS*60)
	}
	return fmt.Sprintf("%.1f/h", perS*3600)
}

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
		why := f.WithoutOutput().Reason
		if f.Note != "" && f.Stage != "" && f.Stage != f.Cluster { // without a text, the reason names only the stage
			why += " (" + f.Code + ")"
		}
		worker := WithID(f.CollectorName, f.Collector, wide)
		if f.Host != "" && wide {
			worker += " (host " + f.Host + ")"
		} else if f.Host != "" {
			worker = f.Host
		}
		t.Add(f.ID, f.Name, worker, console.Age(time.Since(f.At)), attempts, why)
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
