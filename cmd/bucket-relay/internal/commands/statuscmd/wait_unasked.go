package statuscmd

import (
	"fmt"
	"io"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// maxUnasked limits the inboxes that the text of a wait names.
const maxUnasked = 5

func printUnasked(w io.Writer, all []httpapi.UnaskedInbox) {
	for _, in := range all[:min(len(all), maxUnasked)] {
		fmt.Fprintf(w, "  could not ask the inbox %s whether it has lost files: %s\n", console.Printable(in.Name), console.Printable(in.Reason))
	}
	if more := len(all) - maxUnasked; more > 0 {
		fmt.Fprintf(w, "  could not ask %s; --json lists all\n", console.Count(more, "further inbox", "further inboxes"))
	}
}
