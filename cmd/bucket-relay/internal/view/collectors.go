package view

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
)

// WithID returns a collector's name, followed by its id in a wide view. Without a name it returns the id.
func WithID(name, id string, wide bool) string {
	if wide && name != "" && !strings.HasSuffix(name, ")") {
		return name + " (" + id + ")"
	}
	return cmp.Or(name, id)
}

// WarnOfRemovedCollectors says what happens to the files for the result of CollectorsOfNode.
func WarnOfRemovedCollectors(w io.Writer, lost []string) {
	if len(lost) > 0 {
		fmt.Fprintf(w, "warning: this removes %s; in mode all, in an ordered outbox or without another collector, the files that wait for a removed collector stay stuck at their senders\n"+
			"to find them, run 'bucket-relay queue ls' on each member and 'bucket-relay sites --problems'; both show the next step\n", console.Printable(strings.Join(lost, ", ")))
	}
}
