package httpapi

import (
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/apitest/wiretest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// document is openapi.yaml without the paths of a collector's port.
var document = sync.OnceValue(func() *wiretest.API {
	api, err := wiretest.LoadAPI("openapi.yaml", false)
	if err != nil {
		panic(err)
	}
	return api
})

// TestOpenAPISuitsClientGenerators checks for errors that are known to break generated clients. The
// other tests check that no list in a response is null.
func TestOpenAPISuitsClientGenerators(t *testing.T) {
	tier.NoRace(t)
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

// A hand-written schema with properties could drift from its Go type. Only the types of other
// packages have one, and the tests of node and transfer compare them. OriginalRemoved has no Go
// type.
func TestOpenAPIHasNoOtherHandWrittenTypes(t *testing.T) {
	t.Parallel()
	_, generated, _ := strings.Cut(OpenAPI, schemasHeading)
	allowed := []string{"OriginalRemoved", "Credentials", "PublicKey", "Receipt"}
	for name, schema := range document().Schemas() {
		s, _ := schema.(map[string]any)
		if s["properties"] != nil && !slices.Contains(allowed, name) && !strings.Contains(generated, "\n    "+name+":") {
			t.Errorf("schema %s is written by hand; generate it in TestGeneratedSchemasAreCurrent", name)
		}
	}
}
