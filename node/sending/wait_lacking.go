package sending

import (
	"cmp"
	"path"
	"regexp"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// lacking returns the value of [httpapi.WaitedDirectory.Lacking] for a drain that has passed.
func (w *waiter) lacking(r *role, guessed map[intake.Reason]intake.Count, leftOut []httpapi.LeftOut) (all []httpapi.LeftOut) {
	table, _ := w.o.node.Network.Table()
	remedies := guessRemedies{steps: w.o.unclaimedSteps(r, table), selection: r.cfg.Selection()}
	for why, count := range guessed {
		all = append(all, httpapi.LeftOut{
			Kind:    string(why.Code),
			Reason:  why.Text,
			Entries: count.N,
			Sample:  count.Sample,
			Remedy:  w.render(message.Format("to send it, %s; to leave it out, %s", remedies.send(why, count), remedies.exclude(why, count))),
		})
	}
	for _, l := range leftOut {
		switch intake.Code(l.Kind) {
		case copydir.Unaccepted.Code:
			all = append(all, l)
		case copydir.CodeDiscarded:
			resend := message.Run("resend").With("--unfinished")
			remedy := w.render(message.Format("to send the cancelled or discarded files, run %s; otherwise move them out of the directory", resend))
			all = append(all, httpapi.LeftOut{Kind: l.Kind, Reason: l.Reason, Entries: l.Entries, Sample: l.Sample, Remedy: remedy})
		}
	}
	slices.SortFunc(all, func(a, b httpapi.LeftOut) int { return cmp.Compare(a.Reason, b.Reason) })
	return all
}

// guessRemedies names the options for the entries that are left out by a guess.
type guessRemedies struct {
	steps     unclaimedSteps
	selection intake.Selection
}

func (g guessRemedies) send(why intake.Reason, count intake.Count) message.Text {
	switch {
	case why == intake.Link, why == intake.Special:
		return message.Of("replace it with a regular file")
	case why.Code == intake.Temporary.Code:
		name := path.Base(g.entryOf(why, count))
		ending := cmp.Or(spool.IncompleteSuffix(name), name)
		return message.Format("rename it, or use the option %s", message.ShellWord("final_names="+regexp.QuoteMeta(ending)+"$"))
	case !g.steps.isCopied:
		return message.Of("rename it, or copy the directory with the option tree")
	case g.steps.cluster == "":
		return message.Of("use the option tree")
	}
	add := message.Run("add").With("--copy", message.Word(g.steps.flagValue().ID+",tree"))
	return message.Format("run %s", add)
}

// patternSyntax matches the characters that a pattern or a list of options would not take literally.
var patternSyntax = regexp.MustCompile(`[][*?{}\\,]`)

// exclude names one pattern for several entries where their kind has one.
func (g guessRemedies) exclude(why intake.Reason, count intake.Count) string {
	entry := g.entryOf(why, count)
	ending := spool.IncompleteSuffix(entry)
	pattern := "/" + patternSyntax.ReplaceAllString(entry, "?")
	if count.N > 1 && why == intake.Hidden {
		pattern = ".*"
	} else if count.N > 1 && why.Code == intake.Temporary.Code && ending != "" {
		pattern = "*" + ending
	}
	if len(g.selection.Exclude) > 0 { // the option replaces the whole list
		return "add the pattern " + message.ShellWord(pattern) + " to the option exclude"
	}
	return "use the option " + message.ShellWord("exclude="+pattern)
}

// entryOf returns the sample, or the directory whose temporary name leaves it out.
func (g guessRemedies) entryOf(why intake.Reason, count intake.Count) string {
	if why != intake.Temporary {
		return count.Sample
	}
	return cmp.Or(g.selection.TemporaryDir(count.Sample), count.Sample)
}
