package httpapi

import (
	"bytes"
	"cmp"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/bucket-relay/bucket-relay/httpapi/wiretest"
)

// document is openapi.yaml without the port of a collector.
var document = sync.OnceValue(func() *wiretest.API {
	api, err := wiretest.LoadAPI("openapi.yaml", false)
	if err != nil {
		panic(err)
	}
	return api
})

func TestOpenAPIHasEveryRoute(t *testing.T) {
	t.Parallel()
	api, left := document(), map[string]bool{}
	for name := range document().Operations {
		left[name] = true
	}
	a := &admin{cfg: AdminConfig{Node: newFakeNode(), Registry: prometheus.NewRegistry()}}
	for _, r := range a.routes() {
		path, query, _ := strings.Cut(r.path, "?")
		name := r.method + " " + path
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
		if right := cmp.Or(r.right, "none"); op["x-right"] != string(right) {
			t.Errorf("%s: x-right is %v, want %s", name, op["x-right"], right)
		}
	}
	for name := range left {
		t.Errorf("openapi.yaml has %s, which is not served", name)
	}
}

// What breaks generated clients, by what went wrong elsewhere. That no list is null is seen in the answers
// of all other tests.
func TestOpenAPISuitsClientGenerators(t *testing.T) {
	t.Parallel()
	ids := map[string]string{}
	for _, own := range []bool{false, true} {
		api, err := wiretest.LoadAPI("openapi.yaml", own)
		if err != nil {
			t.Fatal(err)
		}
		for name, op := range api.Operations {
			id, _ := op["operationId"].(string)
			if id == "" || ids[id] != "" {
				t.Errorf("%s: operationId %q, as of %q", name, id, ids[id])
			}
			ids[id] = name
			responses, _ := op["responses"].(map[string]any)
			if len(responses) < 2 || responses["default"] == nil {
				t.Errorf("%s: no answer, or none for a refusal: %v", name, responses)
			}
			_, path, _ := strings.Cut(name, " ")
			if got := api.Parameters(op, "path"); len(got) != strings.Count(path, "{") {
				t.Errorf("%s: the path has other parameters than %v", name, got)
			}
		}
	}
	document().Walk(func(at string, o map[string]any) {
		for key, value := range o {
			if value == nil {
				t.Errorf("%s: %q has no value: is it behind a comma without quotes?", at, key)
			}
		}
		ref, _ := o["$ref"].(string)
		if name, ok := strings.CutPrefix(ref, "#/components/schemas/"); ok && document().Schemas()[name] == nil {
			t.Errorf("%s: schema %s is not defined; add its type to TestGeneratedSchemasAreCurrent", at, name)
		}
		if o["type"] == "array" && o["items"] == nil {
			t.Errorf("%s: an array without items", at)
		}
		content, has := o["content"].(map[string]any)
		if strings.HasSuffix(at, "/requestBody") && !has || has && len(content) == 0 {
			t.Errorf("%s: a body without a media type", at)
		}
		for media, c := range content {
			if c, _ := c.(map[string]any); c["schema"] == nil {
				t.Errorf("%s: %s without a schema", at, media)
			}
		}
	})
	for name := range document().Schemas() {
		if strings.EqualFold(name, "error") {
			t.Errorf("a schema called %s hides the type of many languages", name)
		}
	}
}

func TestOpenAPIIsServed(t *testing.T) {
	t.Parallel()
	resp := request(newTestAdmin(newFakeNode()), http.MethodGet, "/v1/openapi.yaml", "localhost", nil)
	if body := mustRead(t, resp); resp.StatusCode != 200 || !strings.HasPrefix(body, "openapi: 3.0.3\n") {
		t.Errorf("%d %.40s", resp.StatusCode, body)
	}
}

// matchOpenAPI compares an answer with the document, unless a test has made it up itself.
func matchOpenAPI(r *http.Request, status int, h http.Header, body []byte) error {
	if h.Get("Content-Security-Policy") == "" || h.Get("Content-Encoding") != "" || isLegacyCaller(r) {
		return nil
	}
	return document().CheckAnswer(r.Method, r.URL.EscapedPath(), status, h, body)
}

// mustMatchOpenAPI has every test that uses ask or send be one of the document, too.
func mustMatchOpenAPI(r *http.Request, w *httptest.ResponseRecorder) {
	if err := matchOpenAPI(r, w.Code, w.Header(), w.Body.Bytes()); err != nil {
		panic(err)
	}
}

// validateResponses does the same for the handlers that a test asks through a Client.
func validateResponses(t *testing.T, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		seen := &recordingWriter{ResponseWriter: w, status: http.StatusOK}
		h.ServeHTTP(seen, r)
		if err := matchOpenAPI(r, seen.status, w.Header(), seen.body.Bytes()); err != nil {
			t.Error(err)
		}
	})
}

// recordingWriter keeps what it writes.
type recordingWriter struct {
	http.ResponseWriter
	status int
	body   bytes.Buffer
}

func (s *recordingWriter) Unwrap() http.ResponseWriter { return s.ResponseWriter }
func (s *recordingWriter) WriteHeader(status int) {
	s.status = status
	s.ResponseWriter.WriteHeader(status)
}
func (s *recordingWriter) Write(b []byte) (int, error) {
	s.body.Write(b)
	return s.ResponseWriter.Write(b)
}

// A hand-written schema with properties could drift from its Go type. Only the types of other packages
// have one, and the tests of node and transfer compare them. OriginalRemoved has no Go type.
func TestOpenAPIHasNoOtherHandWrittenTypes(t *testing.T) {
	t.Parallel()
	_, generated, _ := strings.Cut(string(openAPIDocument), schemasMarker)
	allowed := []string{"OriginalRemoved", "Credentials", "PublicKey", "Receipt"}
	for name, schema := range document().Schemas() {
		s, _ := schema.(map[string]any)
		if s["properties"] != nil && !slices.Contains(allowed, name) && !strings.Contains(generated, "\n    "+name+":") {
			t.Errorf("schema %s is written by hand; generate it in TestGeneratedSchemasAreCurrent", name)
		}
	}
}
