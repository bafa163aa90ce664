package transfer

import (
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/apitest/wiretest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// document returns the operations of openapi.yaml for a collector's port.
var document = sync.OnceValue(func() *wiretest.API {
	api, err := wiretest.LoadAPI("../openapi.yaml", true)
	if err != nil {
		panic(err)
	}
	return api
})

// A collector serves exactly the documented operations. collectorServer.do checks the responses in
// all other tests.
func TestOpenAPIHasThePortOfACollector(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		s := serveCollector(t, in, nil)
		served := []string{}
		for _, path := range []string{"/", "/{name}"} {
			for _, method := range []string{"GET", "HEAD", "PUT", "POST", "PATCH", "DELETE", "OPTIONS"} {
				status, _, _ := s.do(method, strings.Trim(path, "{}"), nil)
				named := path == "/" && (method == "PUT" || method == "HEAD") // PUT / is a file without a name, and HEAD / is implied by GET /
				if status != http.StatusMethodNotAllowed && !named {
					served = append(served, method+" "+path)
				}
			}
		}
		slices.Sort(served)
		if described := slices.Sorted(maps.Keys(document().Operations)); !slices.Equal(served, described) {
			t.Errorf("the collector serves %v, but openapi.yaml describes %v", served, described)
		}
		if err := document().CompareType("Receipt", reflect.TypeFor[spool.Receipt](), false); err != nil {
			t.Error(err)
		}
	})
}

// openapi.yaml documents exactly the headers that the collector reads.
func TestOpenAPIHasTheHeadersOfADelivery(t *testing.T) {
	t.Parallel()
	want := []string{
		headerKey, headerDigest, headerMTime, headerCluster, headerDigestFollows, headerHops, headerSettled, headerTo, headerPossibleDuplicate,
		headerExecutable, headerIDSeed, headerRun, headerSender, headerInOrder, headerAfter, headerOffset, headerComplete, headerLength,
	}
	slices.Sort(want)
	for _, name := range []string{"PUT /{name}", "PATCH /{name}"} {
		if got := document().Parameters(document().Operations[name], "header"); !slices.Equal(got, want) {
			t.Errorf("%s has %v, want %v", name, got, want)
		}
	}
}
