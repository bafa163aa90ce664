package sitecmd

import (
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestEmptyDirectoriesOfAWorkerAreNotLeftOut(t *testing.T) {
	t.Parallel()
	empty := httpapi.LeftOut{Kind: "empty-directory", Entries: 3}
	hidden := httpapi.LeftOut{Kind: "hidden", Entries: 2}
	for name, tc := range map[string]struct {
		workerOf string
		leftOut  []httpapi.LeftOut
		wantEnd  string // empty if nothing is printed
	}{
		"worker":                   {workerOf: "farm", leftOut: []httpapi.LeftOut{empty}},
		"worker with hidden files": {workerOf: "farm", leftOut: []httpapi.LeftOut{empty, hidden}, wantEnd: "; 2 left out\n"},
		"other site":               {leftOut: []httpapi.LeftOut{empty, hidden}, wantEnd: "; 5 left out\n"},
	} {
		outbox := httpapi.Spool{Name: "done", Account: &httpapi.Account{Delivered: 7}, LeftOut: tc.leftOut}
		for _, l := range tc.leftOut {
			outbox.Account.LeftOut += l.Entries
		}
		var out strings.Builder
		printAccounts(&out, []httpapi.Site{{Name: "farm-1", WorkerOf: tc.workerOf, Spools: []httpapi.Spool{outbox}}}, "spools --all")
		got := out.String()
		if !strings.HasSuffix(got, tc.wantEnd) || (got == "") != (tc.wantEnd == "") {
			t.Errorf("%s: got %q, want the end %q", name, got, tc.wantEnd)
		}
	}
}
