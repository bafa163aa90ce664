package httpapi

import (
	"os"
	"regexp"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// The manual has every request that a node answers, with its right, and no other.
func TestTheManualHasEveryRequest(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../deploy/manual/http.md")
	if err != nil {
		t.Fatal(err)
	}
	told := map[string]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| `([A-Z]+ /[^`]*)` \\| (\\S+) \\|").FindAllStringSubmatch(string(page), -1) {
		told[row[1]] = row[2]
	}
	words := map[Right]string{
		RightNone: "–", RightFollow: "any", RightRead: "read", RightCollect: "collect",
		RightOperate: "admin", RightOriginal: "admin", RightMember: "members",
	}
	a := &admin{cfg: AdminConfig{Node: newFakeNode(), Registry: prometheus.NewRegistry()}}
	for _, r := range a.routes() {
		request := r.method + " " + r.path
		if told[request] != words[r.right] {
			t.Errorf("%s needs %s; the manual says %q", request, words[r.right], told[request])
		}
		delete(told, request)
	}
	for request := range told {
		t.Errorf("the manual has %s, and the node has not", request)
	}
}
