package main

import (
	"encoding/csv"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// exportedNames maps the names of files to their cells in CSV.
var exportedNames = [][2]string{
	{"plain.txt", "plain.txt"},
	{`a, "b".txt`, `a, "b".txt`},
	{"請求書.pdf", "請求書.pdf"},
	{"two\nlines", "two\nlines"},
	{"x\x1b[2J\u009b\u202e", `x\x1b[2J\u009b\u202e`},
}

func newExportingNode(t *testing.T) *fakeNode {
	t.Helper()
	var history httpapi.History
	for _, name := range exportedNames {
		history.Deliveries = append(history.Deliveries, httpapi.Delivery{Name: name[0], OutcomeReason: "last"})
	}
	return mustServe(t, "GET /v1/history", history)
}

func TestHistoryExportsAreReadableAsCSV(t *testing.T) {
	t.Parallel()
	for flag, want := range map[string]struct{ lastColumn, lastCell, lineEnd string }{
		"--csv":   {"possible_duplicate", "false", "\n"},
		"--excel": {"outcome_reason", "last", "\r\n"},
	} {
		got := newExportingNode(t).runAt(t, "history", flag)
		rows, err := csv.NewReader(strings.NewReader(got.out)).ReadAll()
		if err != nil || len(rows) != len(exportedNames)+1 {
			t.Fatalf("%s: %v in %+v", flag, err, got)
		}
		last := len(rows[0]) - 1
		if rows[0][last] != want.lastColumn || strings.Count(got.out, want.lastCell+want.lineEnd) != len(exportedNames) {
			t.Errorf("%s: the rows end incorrectly: %q", flag, got.out)
		}
		for i, row := range rows[1:] {
			if row[1] != exportedNames[i][1] || row[last] != want.lastCell {
				t.Errorf("%s: got the row %q, want the name %q", flag, row, exportedNames[i][1])
			}
		}
	}
}

func TestHistoryAsJSONHasTheExactNames(t *testing.T) {
	t.Parallel()
	got := newExportingNode(t).runAt(t, "history", "--json")
	var history httpapi.History
	err := json.Unmarshal([]byte(got.out), &history)
	isExact := slices.EqualFunc(history.Deliveries, exportedNames, func(d httpapi.Delivery, name [2]string) bool { return d.Name == name[0] })
	if err != nil || !isExact || strings.ContainsAny(got.out, "\x1b\u009b\u202e") {
		t.Errorf("got %q, %v", got.out, err)
	}
}
