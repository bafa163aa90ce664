package connectorcmd

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// serviceResult is the output of --start and --stop.
type serviceResult struct {
	Action      string   `json:"action"` // started, changed or removed; stopped if there was no service
	Unit        string   `json:"unit"`
	Inbox       string   `json:"inbox,omitempty"` // set in place of Unit if there was no service
	User        string   `json:"user,omitempty"`
	Dir         string   `json:"dir,omitempty"` // has the options and credentials
	Args        []string `json:"args,omitempty"`
	Writable    []string `json:"writable,omitempty"` // opened in the sandbox
	Readable    []string `json:"readable,omitempty"`
	Devices     []string `json:"devices,omitempty"`
	LogCommand  string   `json:"log_command,omitempty"`
	StopCommand string   `json:"stop_command,omitempty"`
	Notes       []string `json:"notes,omitempty"`
}

func printServiceResult(w io.Writer, r serviceResult) {
	if r.Inbox != "" {
		fmt.Fprintf(w, "'each' no longer serves %s\n", console.Printable(r.Inbox))
	} else {
		fmt.Fprintf(w, "%s the service %s\n", r.Action, r.Unit)
	}
	for _, row := range [][2]string{
		{"arguments", shellWords(r.Args)}, {"user", r.User}, {"settings", r.Dir}, {"opened", shellWords(r.Writable)},
		{"read-only", shellWords(r.Readable)}, {"devices", shellWords(r.Devices)}, {"log", r.LogCommand}, {"remove", r.StopCommand},
	} {
		if row[1] != "" {
			fmt.Fprintf(w, "  %-9s  %s\n", row[0], console.Printable(row[1]))
		}
	}
	for _, note := range r.Notes {
		fmt.Fprintln(w, "note:", console.Printable(note))
	}
}

func shellWords(words []string) string {
	var quoted []string
	for _, word := range words {
		quoted = append(quoted, config.ShellWord(word))
	}
	return strings.Join(quoted, " ")
}

func logCommand(unit string) string { return "sudo journalctl -u " + config.ShellWord(unit) }

func stopCommand(command string, identity []string) string {
	return cli.CommandLine(slices.Concat([]string{command}, identity, []string{"--stop"})...)
}
