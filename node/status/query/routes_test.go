package query

import (
	"net/http"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
)

func TestOnlyOperatorsSeeTheLastLineOfACommand(t *testing.T) {
	t.Parallel()
	failed := httpapi.FailedCommand{LastLine: "secret", LogCommand: "show log"}
	o := New(Config{NodeID: "own", FailedCommand: func(string) httpapi.FailedCommand { return failed }})
	serve := func(w http.ResponseWriter, r *admin.Request) error {
		spools := []httpapi.Spool{
			{Kind: httpapi.KindInbox, Each: &httpapi.EachCounts{Retrying: 1}},
			{Kind: httpapi.KindInbox, Each: &httpapi.EachCounts{Retrying: 1, Failed: failed}},
		}
		o.describeCommands(r, "own", spools[:1])
		o.describeCommands(r, "other", spools[1:])
		return admin.WriteJSON(w, httpapi.Spools{Spools: withoutNilSlices(spools)})
	}
	for isOperator, want := range map[bool]int{true: 2, false: 0} {
		h := admin.New(admin.Config{Authorize: func(_ *http.Request, right httpapi.Right, _ string) error {
			if right == httpapi.RightOperate && !isOperator {
				return httpapi.ErrForbidden
			}
			return nil
		}}, admin.Handlers{"GET /v1/spools": serve})
		got := apitest.MustRead(t, apitest.Request(h, http.MethodGet, "/v1/spools", "localhost", nil))
		if strings.Count(got, "secret") != want || strings.Count(got, "show log") != 2 {
			t.Errorf("operator %t: %s", isOperator, got)
		}
	}
}
