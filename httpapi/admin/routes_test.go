package admin

import (
	"cmp"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest/wiretest"
)

func TestOpenAPIHasEveryRoute(t *testing.T) {
	t.Parallel()
	api, err := wiretest.ParseAPI([]byte(httpapi.OpenAPI), false)
	if err != nil {
		t.Fatal(err)
	}
	left := map[string]bool{}
	for name := range api.Operations {
		left[name] = true
	}
	for _, r := range Routes() {
		name, query, _ := strings.Cut(r.Request, "?")
		op := api.Operations[name]
		if op == nil {
			t.Errorf("openapi.yaml lacks %s", name)
			continue
		}
		delete(left, name)
		want := []string{}
		if query != "" {
			want = strings.Split(query, "&")
		}
		slices.Sort(want)
		if got := api.Parameters(op, "query"); !slices.Equal(got, want) {
			t.Errorf("%s has the parameters %v, want %v", name, got, want)
		}
		if right := cmp.Or(r.Right, "none"); op["x-right"] != string(right) {
			t.Errorf("%s: x-right is %v, want %s", name, op["x-right"], right)
		}
	}
	for name := range left {
		t.Errorf("openapi.yaml has %s, which is not served", name)
	}
}

// Client.Proxy forwards only the body of a POST.
func TestProxiedRoutesAreNoPut(t *testing.T) {
	t.Parallel()
	for _, r := range Routes() {
		if r.has(proxied) && strings.HasPrefix(r.Request, "PUT ") {
			t.Errorf("%s cannot be proxied; use POST", r.Request)
		}
	}
}

func TestTranslationsAndPresentationsHaveRoutes(t *testing.T) {
	t.Parallel()
	for _, pattern := range slices.AppendSeq(slices.Collect(maps.Keys(translations)), maps.Keys(presentations)) {
		if !slices.ContainsFunc(api, func(r Route) bool { return r.Pattern() == pattern }) {
			t.Errorf("%s is not a route", pattern)
		}
	}
}

// The manual lists exactly the routes that a node serves, each with its right.
func TestTheManualHasEveryRequest(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../deploy/manual/reference/http.md")
	if err != nil {
		t.Fatal(err)
	}
	documented := map[string]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| `([A-Z]+ /[^`]*)` \\| (\\S+) \\|").FindAllStringSubmatch(string(page), -1) {
		documented[row[1]] = row[2]
	}
	scopes := map[httpapi.Right]string{
		httpapi.RightNone: "–", httpapi.RightFollow: "any", httpapi.RightRead: "read", httpapi.RightCollect: "collect",
		httpapi.RightOperate: "admin", httpapi.RightLegacy: "admin", httpapi.RightMember: "members",
	}
	for _, r := range Routes() {
		request := r.Request
		if documented[request] != scopes[r.Right] {
			t.Errorf("%s needs %s; the manual says %q", request, scopes[r.Right], documented[request])
		}
		delete(documented, request)
	}
	for request := range documented {
		t.Errorf("the manual lists %s, which is not a route", request)
	}
}
