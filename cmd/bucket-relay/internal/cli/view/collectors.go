package view

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// WithID returns a collector's name, followed by its id in a wide view. Without a name it returns the id.
func WithID(name, id string, wide bool) string {
	name = httpapi.ShortName(name)
	if wide && name != "" && !strings.HasSuffix(name, ")") {
		return name + " (" + id + ")"
	}
	return cmp.Or(name, id)
}

// WarnOfRemovedCollectors says what happens to the files for the result of CollectorsOfNode.
func WarnOfRemovedCollectors(c *cli.Call, w io.Writer, lost []string) {
	if len(lost) > 0 {
		fmt.Fprintf(w, "warning: this removes %s; in mode all, in an ordered outbox or without another inbox, the files that wait for a removed inbox stay stuck at their senders\n"+
			"to find them, run %s on each member and %s; both show the next step\n",
			console.Printable(strings.Join(lost, ", ")), cli.Suggest("queue", "ls"), c.Suggest("sites", "--problems"))
	}
}

// Host continues the state of a collector that no member runs. Only a site registers it with a node id.
func Host(nodeID string) string {
	if nodeID == "" {
		return ", separate program"
	}
	return ", on a site"
}

// Failover formats a cluster's failover_after, which is a duration, "never" or empty.
func Failover(text string) string {
	d, err := time.ParseDuration(text)
	switch {
	case err != nil:
		return text
	case text == httpapi.DefaultFailover:
		return "default"
	case text == httpapi.ChosenFailover(d.Round(time.Second)):
		d = d.Round(time.Second)
	}
	return message.Duration(d)
}
