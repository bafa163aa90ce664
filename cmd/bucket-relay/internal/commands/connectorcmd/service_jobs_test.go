package connectorcmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/config"
)

func TestServiceOfEachChecksItsInbox(t *testing.T) {
	node := config.Config{
		Uploaders:  []config.Uploader{{Spool: "/x/out"}, {Spool: "/x/queue", Copy: "/x/copied"}},
		Collectors: []config.Collector{{Cluster: "a", Spool: "/x/in"}, {Cluster: "b", Spool: "/x/numbered", Numbered: true}},
	}
	for dir, want := range map[string]string{
		"/x/numbered": "[] <nil>",
		"/x/in":       "a=/x/in,numbered",
		"/x/out":      "each would remove them",
		"/x/copied":   "each would remove them",
		"/x":          "reports no failures of this service] <nil>",
	} {
		if got := fmt.Sprint(checkInbox(node, dir, true)); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", dir, got, want)
		}
	}
}
