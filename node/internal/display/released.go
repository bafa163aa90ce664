package display

import (
	"regexp"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Version 0.5.0 and older report conditions without structure. Their text is shown as it is, except for a command that
// moves or drops a queue. On the reader's node, that command would affect another queue with the same name. The queue
// also distinguishes the alarms of one site.

// queueCommand matches a command that moves or drops a queue. The groups are its name, the queue and the other
// arguments. It does not match a command with a quoted argument.
var queueCommand = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile("`bucket-relay (queue (?:move|drop)) ([^ `']+)([^`']*)`")
})

// ForMembers returns the view for a response to another member. It omits sudo, because a released member says where a
// command runs only if the command begins with bucket-relay. Later versions render the structure themselves.
func (v Viewer) ForMembers() View {
	v.Place.Service = false
	return v.View()
}

// released attributes a condition without structure to the node that has reported it.
func (v View) released(c spool.Condition) spool.Condition {
	if v.source.isSite && !v.viewer.Place.Member { // the remedy may be the server's or the site's
		return c
	}
	c.Detail = &message.Detail{Node: v.source.name, Site: v.source.isSite, Remedy: v.withQueueStep(c.Remedy)}
	return c.At(v.viewer.Place)
}

// withQueueStep converts the command for a queue to a step. A managed site lets members run it for a stranded queue.
func (v View) withQueueStep(remedy string) message.Text {
	m := queueCommand().FindStringSubmatch(remedy)
	namesItsNode := strings.Contains(remedy, " --site ") || strings.Contains(remedy, " commands on ")
	if m == nil || namesItsNode {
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
