package historycmd

import (
	"fmt"
	"io"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// printRetiredNodes prints one line for the nodes that have left with their records, because there may be thousands.
func printRetiredNodes(w io.Writer, nodes []httpapi.HistoryNode) {
	const shown = 5
	var names []string
	for _, n := range nodes {
		if n.Left != nil {
			names = append(names, console.Printable(n.Name))
		}
	}
	if len(names) == 0 {
		return
	}
	list := strings.Join(names[:min(len(names), shown)], ", ")
	if len(names) > shown {
		list += fmt.Sprintf(" and %d more (--json lists all)", len(names)-shown)
	}
	has, its := "has", "its"
	if len(names) > 1 {
		has = "have"
		its = "their"
	}
	fmt.Fprintf(w, "note: %s %s left the network; deliveries to %s inboxes are listed only from the records of their senders\n", list, has, its)
}
