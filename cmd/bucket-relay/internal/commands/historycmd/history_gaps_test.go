package historycmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestSkippedSitesAreSummarizedInOneLine(t *testing.T) {
	nodes := []httpapi.HistoryNode{{Name: "n2", Gap: "did not respond in time"}}
	for i := range 1000 {
		nodes = append(nodes, httpapi.HistoryNode{Name: fmt.Sprint("s", i), Gap: "was not queried", Skipped: true})
	}
	var out strings.Builder
	printHistoryGaps(&out, httpapi.HistoryFilter{}, nodes)
	want := "the list may be incomplete: n2: did not respond in time\n" +
		"the list may be incomplete: these sites were not queried: s0, s1, s2, s3, s4 and 995 more (--json lists all); add --site NAME or --all-sites\n"
	if out.String() != want {
		t.Errorf("got %.400q", out.String())
	}
}
