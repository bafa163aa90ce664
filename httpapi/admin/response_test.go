package admin

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
)

func TestIndenterAgreesWithPackageJSON(t *testing.T) {
	t.Parallel()
	for _, document := range []string{
		`{}`, `[]`, `3`, `{"a":[],"b":{},"c":[1,{"d":null}],"e":true}`, `{"a\\":"{[,:\"]} \\\\","b":"\\"}`, "{ \"a\" :\n[ ] }\n",
	} {
		var want bytes.Buffer
		if err := json.Indent(&want, []byte(document), "", "  "); err != nil {
			t.Fatal(err)
		}
		w := httptest.NewRecorder()
		w.Header().Set("Content-Type", "application/json")
		in := &indenter{ResponseWriter: w}
		for _, c := range []byte(document) { // a write may end anywhere
			if _, err := in.Write([]byte{c}); err != nil {
				t.Fatal(err)
			}
		}
		if w.Body.String() != want.String() {
			t.Errorf("got\n%s\nwant\n%s", w.Body, &want)
		}
	}
}

func TestPrettyIndentsOnlyJSON(t *testing.T) {
	t.Parallel()
	h := New(Config{}, leaving(func(*Request) error { return nil }), Handlers{"GET /v1/members": func(w http.ResponseWriter, r *Request) error {
		return WriteLarge(w, r, httpapi.Members{Members: []httpapi.Member{{Name: strings.Repeat("n", minGzip)}}})
	}})
	for call, want := range map[string]string{
		"GET /v1/members?pretty":       "{\n  \"members\": [\n    {\n",
		"GET /v1/unknown?pretty":       "{\n  \"type\": ",
		"GET /v1/members?pretty=maybe": "want true or false",
		"GET /healthz?pretty":          "ok\n",
	} {
		method, target, _ := strings.Cut(call, " ")
		resp := apitest.Request(h, method, target, "localhost", map[string]string{"Accept-Encoding": "gzip"})
		if got := apitest.MustRead(t, resp); !strings.Contains(got, want) || resp.Header.Get("Content-Length") != "" {
			t.Errorf("%s: got %v %.80q, want %q", call, resp.Header, got, want)
		}
	}
	if resp := apitest.Request(h, http.MethodPost, "/v1/leave?pretty", "localhost", nil); resp.StatusCode != http.StatusNoContent {
		t.Errorf("a change with ?pretty got %d", resp.StatusCode)
	}
}
