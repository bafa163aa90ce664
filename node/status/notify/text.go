package notify

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	// maxTextBytes limits the code block, so that chat services neither cut nor split the text.
	maxTextBytes = 3000
	// maxLineBytes limits one line, so that the first event always fits.
	maxLineBytes = 600
	// maxFrameBytes bounds the rest of a text besides its heading and its events.
	maxFrameBytes = 150
)

// summary is the text of a message.
type summary struct {
	node    string
	totals  string // counts the events, or says that the message is a test
	block   string // the lines of the events that fit
	omitted string // counts the other events; empty if there are none
}

// newSummary describes as many events as fit into maxBytes. A message without events is a test.
func newSummary(node string, events []Event, maxBytes int) summary {
	if len(events) == 0 {
		return summary{node: node, totals: "this is a test. Notifications reach this webhook."}
	}
	counts := map[Status]int{}
	var block strings.Builder
	omitted := 0
	for _, e := range events {
		counts[e.Status]++
		if omitted == 0 {
			if lines := describe(e); block.Len()+len(lines) <= maxBytes {
				block.WriteString(lines)
				continue
			}
		}
		omitted++
	}
	var totals []string
	for _, status := range statusOrder {
		if counts[status] > 0 {
			totals = append(totals, fmt.Sprintf("%d %s", counts[status], status))
		}
	}
	s := summary{node: node, totals: strings.Join(totals, ", "), block: block.String()}
	if omitted > 0 {
		s.omitted = fmt.Sprintf("%d more are not shown. %s lists all problems.", omitted, message.Run("status").With("--check").With("--json").Mention())
	}
	return s
}

// markdown returns the text for chat services. Only counts and the node's name, which is a valid
// identifier, are outside the code block.
func (s summary) markdown() string {
	text := heading(s.node) + s.totals
	if s.block != "" {
		text += "\n```\n" + s.block + "```"
	}
	if s.omitted != "" {
		text += "\n" + s.omitted
	}
	return text
}

// lines returns the text for services that show it without formatting.
func (s summary) lines() []string {
	text := heading(s.node) + s.totals + "\n" + s.block + s.omitted
	return strings.Split(strings.TrimSuffix(strings.ReplaceAll(text, "`", "'"), "\n"), "\n")
}

func heading(node string) string { return "Bucket-Relay on `" + plain(node) + "`: " }

// describe returns the lines of one event.
func describe(e Event) string {
	if e.Status == StatusRecovered {
		return plain(fmt.Sprintf("RECOVERED %s %s, after %s. The problem was: %s", e.Kind, e.label(), max(0, e.Until.Sub(e.Since)).Round(time.Second), e.Reason)) + "\n"
	}
	reason := e.Reason
	if e.Status == StatusSilent { // its reason would repeat the status
		reason = "no contact since " + e.Since.Format(time.RFC3339)
	}
	lines := plain(fmt.Sprintf("%s %s %s: %s", strings.ToUpper(string(e.Status)), e.Kind, e.label(), reason)) + "\n"
	if e.Remedy != "" {
		lines += "  remedy: " + plain(e.Remedy) + "\n"
	}
	return lines
}

var (
	// markup has the characters that end a code block, and those that form Slack's links and mentions
	// even inside one.
	markup  = strings.NewReplacer("`", "'", "<", "‹", ">", "›")
	entity  = regexp.MustCompile(`&(#?\w+;)`)
	mention = regexp.MustCompile(`(?i)@(all|channel|everyone|here)\b`)
)

// plain returns one line that chat services display as it is inside a code block.
func plain(text string) string {
	var line strings.Builder
	for _, r := range mention.ReplaceAllString(entity.ReplaceAllString(markup.Replace(text), "＆$1"), "＠$1") {
		switch {
		case line.Len() >= maxLineBytes:
			return line.String() + "…"
		case unicode.IsPrint(r):
			line.WriteRune(r)
		default: // includes line breaks and direction marks
			line.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return line.String()
}
