package display

import (
	"regexp"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// This file names the collectors in the sentences that have no structure in any version: the reasons of dead letters
// and history events, and the description of retained files.

const identText = `[A-Za-z0-9](?:[\w.:-]*[\w-])?` // punctuation at the end belongs to the sentence

// collectorMention matches a queue name, or an id after a word that announces a collector. The node that
// follows, a slash and a colon are part of the match, so that nameMention can examine them.
var collectorMention = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(^|[ (])(?:(` + identText + `)@|([Cc]ollector |inbox |collectors rm |bucket-relay drain ))(` + identText + `)( on [\w.:~-]*[\w-]|[/:])?`)
})

// Stored names the collectors in the reason of a dead letter or of a history event.
func (v View) Stored(reason string) string { return v.withNames(reason) }

func (v View) withStoredReason(c spool.Condition) spool.Condition {
	c.Reason = v.withNames(c.Reason)
	if c.Detail != nil {
		d := *c.Detail
		d.Reason = nil
		c.Detail = &d
	}
	return c
}

// nameRetained names the collectors in the description of retained files.
func (v View) nameRetained(r *httpapi.Retained) {
	if v.source.name != "" {
		r.Remedy = v.withNames(r.Remedy)
		r.StandIns = v.withNames(r.StandIns)
	}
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
	m := collectorMention().FindStringSubmatch(mention)
	names := v.Names()
	cluster, id := m[2], m[4]
	announcement := m[3]
	before := m[1] + announcement
	after := m[5]
	isLabel := announcement != "" && after == ":"
	if isOwn := announcement == "inbox " || isLabel; isOwn && !v.owns(id) {
		return mention
	}
	var colon string
	if after == ":" {
		colon = after
		after = ""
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
		return mention // the command runs on the site, which may not know the name
	}
	return before + names.Argument(id) + colon
}
