package display

import (
	"regexp"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// This file reads the sentences that version 0.5.0 and older report and store, and the errors of version 0.6.0 and
// older. Their wording is fixed. No other code finds a name or a command in a sentence.

const identText = `[A-Za-z0-9](?:[\w.:-]*[\w-])?` // punctuation at the end belongs to the sentence

var (
	// collectorMention matches a queue name, or an id after a word that announces a collector. The node that
	// follows, a slash and a colon are part of the match, so that nameMention can examine them.
	collectorMention = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`(^|[ (])(?:(` + identText + `)@|([Cc]ollector |inbox |collectors rm |bucket-relay drain ))(` + identText + `)( on [\w.:~-]*[\w-]|[/:])?`)
	})
	// localCommand matches a command that acts on the node that runs it.
	localCommand = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile("bucket-relay (check|dead|each|fetch|grant|notify|queue|reload|resume|route)[ `]")
	})
	// listingCommand matches a command that an error suggests for a list of the node's own names. The group is its name.
	listingCommand = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile("`bucket-relay (dead ls|queue ls|spools)`")
	})
	// queueCommand matches a command that moves or drops a queue. The groups are its name, the queue and the other
	// arguments. It does not match a command with a quoted argument.
	queueCommand = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile("`bucket-relay (queue (?:move|drop)) ([^ `']+)([^`']*)`")
	})
)

// Stored names the collectors in the reason of a dead letter or of a history event.
func (v View) Stored(reason string) string { return v.withNames(reason) }

func (v View) withStoredReason(c spool.Condition) spool.Condition {
	if c.Reason = v.withNames(c.Reason); c.Detail != nil {
		d := *c.Detail
		d.Reason, c.Detail = nil, &d
	}
	return c
}

// ForMembers returns the view for a response to another member. It omits sudo, because a released member says where a
// command runs only if the command begins with bucket-relay. Later versions render the structure themselves.
func (v Viewer) ForMembers() View {
	v.Place.Service = false
	return v.View()
}

// nameRetained names the collectors in the description of retained files.
func (v View) nameRetained(r *httpapi.Retained) {
	if v.source.name != "" {
		r.Remedy, r.StandIns = v.withNames(r.Remedy), v.withNames(r.StandIns)
	}
}

// released renders a condition that has no structure.
func (v View) released(c spool.Condition) spool.Condition {
	c.Reason, c.Remedy = v.withNames(c.Reason), v.withNames(c.Remedy)
	for _, place := range []string{" commands on ", " --site ", "on a member", "collector's node", "node of collector", "of its inbox"} {
		if strings.Contains(c.Remedy, place) { // the remedy says where it runs
			return c
		}
	}
	if v.source.isSite && !v.viewer.Place.Member { // the remedy may be the server's or the site's
		return c
	}
	c.Detail = &message.Detail{Node: v.source.name, Site: v.source.isSite, Local: localCommand().MatchString(c.Remedy), Remedy: v.withQueueStep(c.Remedy)}
	return c.At(v.viewer.Place)
}

// releasedSentence converts the listing commands in another node's sentence to steps. Every site lets members list its
// dead letters and queues.
func (v View) releasedSentence(sentence string) message.Detail {
	const maxSteps = 2
	var text message.Text
	end := 0
	for _, m := range listingCommand().FindAllStringSubmatchIndex(sentence, maxSteps) {
		step := message.Run(sentence[m[2]:m[3]])
		step.Forwardable = step.Name != "spools"
		text, end = message.Format("%s%s%s", text, sentence[end:m[0]], step), m[1]
	}
	if end == 0 {
		return message.Detail{}
	}
	return message.Detail{Node: v.source.name, Reason: message.Format("%s%s", text, sentence[end:])}
}

// withQueueStep converts the command for a queue to a step. A managed site lets members run it for a stranded queue.
func (v View) withQueueStep(remedy string) message.Text {
	m := queueCommand().FindStringSubmatch(remedy)
	if m == nil {
		return message.Of(remedy)
	}
	step := message.Run(m[1], message.Queue(m[2]))
	for word := range strings.FieldsSeq(m[3]) {
		step.Args = append(step.Args, message.Word(word))
	}
	step.Forwardable = v.source.managed && !v.source.revoked && httpapi.IsStranded(v.table(), v.Names(), m[2])
	before, after, _ := strings.Cut(remedy, m[0])
	return message.Format("%s%s%s", before, step, after)
}

// withNames replaces collector ids and queue names with names. Between backticks, where the text is a command, it
// inserts the word that an operator types.
func (v View) withNames(text string) string {
	if !strings.Contains(text, "@") && !strings.Contains(text, "ollector") && !strings.Contains(text, "inbox ") {
		return text
	}
	parts := strings.Split(text, "`")
	for i, part := range parts {
		parts[i] = collectorMention().ReplaceAllStringFunc(part, func(mention string) string { return v.nameMention(mention, i%2 == 1) })
	}
	return strings.Join(parts, "`")
}

func (v View) nameMention(mention string, inCommand bool) string {
	m, names := collectorMention().FindStringSubmatch(mention), v.Names()
	before, cluster, id, after := m[1]+m[3], m[2], m[4], m[5]
	if isOwn := m[3] == "inbox " || m[3] != "" && after == ":"; isOwn && !v.owns(id) {
		return mention
	}
	var colon string
	if after == ":" {
		colon, after = after, ""
	}
	isIn := func(cluster string) bool { return names.OfQueue(httpapi.QueueName(cluster, id)) != "" }
	switch {
	case names.Name(id) == "", cluster != "" && !isIn(cluster), after != "" && after != " on "+names.Node(id):
		return mention
	case !inCommand && after != "" && isIn(id): // it reads like a name, and may be one
		return mention
	case !inCommand:
		return before + names.Name(id) + colon
	case names.Argument(id) == id:
		return mention
	}
	if _, listed := v.table().Collector(fsm.CollectorID(id)); !listed && v.source.isSite && !v.source.managed {
		return mention // the command runs on the site, which may be too old to know the name
	}
	return before + names.Argument(id) + colon
}

func (v View) table() fsm.Table {
	if v.viewer.Table == nil {
		return fsm.Table{}
	}
	return v.viewer.Table()
}
