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

// document is openapi.yaml without the paths of a collector's port.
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

// TestOpenAPISuitsClientGenerators checks for errors that are known to break generated clients. The
// other tests check that no list in a response is null.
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
				t.Errorf("%s: operationId %q is empty or also used by %q", name, id, ids[id])
			}
			ids[id] = name
			responses, _ := op["responses"].(map[string]any)
			if len(responses) < 2 || responses["default"] == nil {
				t.Errorf("%s: want a success response and a default response, got %v", name, responses)
			}
			_, path, _ := strings.Cut(name, " ")
			if got := api.Parameters(op, "path"); len(got) != strings.Count(path, "{") {
				t.Errorf("%s: the declared path parameters %v do not match the path", name, got)
			}
		}
	}
	document().Walk(func(at string, o map[string]any) {
		for key, value := range o {
			if value == nil {
				t.Errorf("%s: %q has no value; quote the description if it contains a comma", at, key)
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
			t.Errorf("the schema name %s collides with a built-in type in many languages", name)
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

// matchOpenAPI validates a response against openapi.yaml. It skips compressed and legacy responses,
// and responses that do not come from NewAdmin.
func matchOpenAPI(r *http.Request, status int, h http.Header, body []byte) error {
	if h.Get("Content-Security-Policy") == "" || h.Get("Content-Encoding") != "" || isLegacyCaller(r) {
		return nil
	}
	return document().CheckResponse(r.Method, r.URL.EscapedPath(), status, h, body)
}

// mustMatchOpenAPI panics if a recorded response does not match openapi.yaml.
func mustMatchOpenAPI(r *http.Request, w *httptest.ResponseRecorder) {
	if err := matchOpenAPI(r, w.Code, w.Header(), w.Body.Bytes()); err != nil {
		panic(err)
	}
}

// validateResponses wraps h so that the test fails if a response does not match openapi.yaml.
func validateResponses(t *testing.T, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		seen := &recordingWriter{ResponseWriter: w, status: http.StatusOK}
		h.ServeHTTP(seen, r)
		if err := matchOpenAPI(r, seen.status, w.Header(), seen.body.Bytes()); err != nil {
			t.Error(err)
		}
	})
}

// recordingWriter keeps a copy of the response that it writes.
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

// A hand-written schema with properties could drift from its Go type. Only the types of other
// packages have one, and the tests of node and transfer compare them. OriginalRemoved has no Go
// type.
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
