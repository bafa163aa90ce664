package historycmd

import (
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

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
