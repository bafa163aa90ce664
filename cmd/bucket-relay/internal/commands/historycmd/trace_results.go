package historycmd

import (
	"fmt"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// maxListedResults is the number of results that a step names without --wide.
const maxListedResults = 5

// describeResults describes the results of an input, as a phrase that follows the input's name.
func describeResults(r *httpapi.Results, wide bool) string {
	if r == nil {
		return "has results"
	}
	names := r.Names
	if !wide {
		names = names[:min(len(names), maxListedResults)]
	}
	text := fmt.Sprintf("has %s in %s: %s", console.Count(r.Files, "result", "results"), r.Directory, strings.Join(names, ", "))
	if more := r.Files - len(names); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
