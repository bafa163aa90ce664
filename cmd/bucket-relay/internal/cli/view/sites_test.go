package view

import (
	"fmt"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestLargePoolHasOneRowExceptForItsProblems(t *testing.T) {
	sites := []httpapi.Site{{Name: "shop", Status: httpapi.StatusOK}}
	for i := range 100 {
		sites = append(sites, httpapi.Site{Name: fmt.Sprint("farm-", i), WorkerOf: "farm", Status: httpapi.StatusOK, Silent: i < 2})
	}
	sites[50].Status = httpapi.StatusStuck
	var out strings.Builder
	SitesTable(sites).Print(&out)
	for _, want := range []string{"shop", "farm-49", "farm-*", "99 workers, of which 2 are silent"} {
		if !strings.Contains(out.String(), want) || strings.Count(out.String(), "\n") != 5 {
			t.Fatalf("want %q in five lines:\n%s", want, &out)
		}
	}
}
