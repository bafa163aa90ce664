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

func TestHistoryAlignsItsColumnsAndPrintsBeforeTheEnd(t *testing.T) {
	var out strings.Builder
	table, senders := &historyTable{w: &out}, []string{"hq", "depot-lyon-north"}
	for i := range historyBlock {
		if err := table.Add(httpapi.Delivery{Sender: senders[i%2], Name: "NAME"}); err != nil {
			t.Fatal(err)
		}
	}
	if out.Len() == 0 {
		t.Error("a full block was not printed")
	}
	if err := table.End(nil); err != nil {
		t.Fatal(err)
	}
	rowsByColumn := map[int]int{}
	for line := range strings.Lines(out.String()) {
		rowsByColumn[strings.Index(line, "NAME")]++
	}
	if rowsByColumn[strings.Index(out.String(), "NAME")] != 1+historyBlock {
		t.Errorf("rows by the position of the name: %v", rowsByColumn)
	}
}
