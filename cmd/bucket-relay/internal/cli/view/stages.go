package view

import (
	"cmp"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// maxStageNames is how many hosts, programs or senders a stage shows by name.
const maxStageNames = 3

// PrintStages prints the stages of a network, and what an operator should know about them. commandLine formats a command.
func PrintStages(w io.Writer, list httpapi.StageList, commandLine func(...string) string) {
	const right = console.Right
	t := console.NewTable("STAGE", "TO", "COMMAND", "WORKERS", right+"WAITING", right+"RUNNING", right+"FAILED", right+"PER MINUTE")
	for _, s := range list.Stages {
		waiting := strconv.Itoa(s.Waiting)
		if s.AtLeast {
			waiting += "+"
		}
		t.Add(s.Name, firstNames(s.To), firstNames(s.Commands), firstNames(s.Workers), waiting, strconv.Itoa(s.Running),
			strconv.Itoa(s.Failed), fmt.Sprintf("%.0f", s.PerMinute))
	}
	if t.Empty() {
		fmt.Fprintln(w, "there are no stages; to start one, run: "+commandLine("work", "--from", "CLUSTER", "--start", "--", "COMMAND"))
	} else {
		t.Print(w)
	}
	for _, s := range list.Stages {
		if remark := stageRemark(s, commandLine); remark != "" {
			fmt.Fprintln(w, console.Printable(remark))
		}
	}
	for _, gap := range list.Gaps {
		fmt.Fprintln(w, console.Printable(gap.Node+" "+gap.Reason))
	}
	if list.MoreGaps > 0 {
		fmt.Fprintf(w, "the figures of %s are incomplete too\n", console.Count(list.MoreGaps, "more node", "more nodes"))
	}
}

func stageRemark(s httpapi.StageJobs, commandLine func(...string) string) string {
	var state string
	switch {
	case len(s.Workers) == 0 && s.Waiting > 0:
		state = s.Name + " has no worker"
	case s.IsSlowest:
		state = s.Name + " is the slowest stage"
	}
	if len(s.FailedFrom) == 0 {
		return state
	}
	var senders []string
	for _, from := range s.FailedFrom {
		senders = append(senders, from.Node)
	}
	list := commandLine("dead", "ls", "--stage", s.Name)
	if only := s.FailedFrom[0]; len(senders) == 1 && only.IsSite {
		list = commandLine("dead", "ls", "--site", only.Node)
	}
	verb := "have"
	if s.Failed == 1 {
		verb = "has"
	}
	failed := fmt.Sprintf("%s from %s %s failed", console.Count(s.Failed, "job", "jobs"), firstNames(senders), verb)
	if state == "" {
		return fmt.Sprintf("%s at %s: %s", failed, s.Name, list)
	}
	return fmt.Sprintf("%s; %s there: %s", state, failed, list)
}

func firstNames(names []string) string {
	text := strings.Join(names[:min(len(names), maxStageNames)], ", ")
	if more := len(names) - maxStageNames; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return cmp.Or(text, "-")
}
