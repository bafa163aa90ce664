package httpapi

import (
	"os"
	"regexp"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// The manual lists exactly the routes that a node serves, each with its right.
func TestTheManualHasEveryRequest(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../deploy/manual/http.md")
	if err != nil {
		t.Fatal(err)
	}
	documented := map[string]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| `([A-Z]+ /[^`]*)` \\| (\\S+) \\|").FindAllStringSubmatch(string(page), -1) {
		documented[row[1]] = row[2]
	}
	scopes := map[Right]string{
		RightNone: "–", RightFollow: "any", RightRead: "read", RightCollect: "collect",
		RightOperate: "admin", RightLegacy: "admin", RightMember: "members",
	}
	a := &admin{cfg: AdminConfig{Node: newFakeNode(), Registry: prometheus.NewRegistry()}}
	for _, r := range a.routes() {
		request := r.method + " " + r.path
		if documented[request] != scopes[r.right] {
			t.Errorf("%s needs %s; the manual says %q", request, scopes[r.right], documented[request])
		}
		delete(documented, request)
	}
	for request := range documented {
		t.Errorf("the manual lists %s, which is not a route", request)
	}
}
