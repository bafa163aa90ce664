package sftp

import (
	"strings"
	"testing"
)

func TestTempNameIsExpandedOrRejected(t *testing.T) {
	for pattern, want := range map[string]string{
		"":                "sub/.{id}.csv.ID.part",
		"{name}.filepart": "sub/{id}.csv.filepart",
		"./{id}.csv":      "sub/ID.csv",
		"../tmp/{name}":   "../tmp/{id}.csv",
		"upload.tmp":      "must contain {name} or {id}",
		"./{name}":        "use --in-place",
		"{name}.{date}":   "only the placeholders",
		"{id}/{name}":     "after the last slash",
		"/tmp/{name}":     "must be relative",
	} {
		temp, err := parseTempName(pattern)
		if got := temp.expand("sub/{id}.csv", "ID"); err == nil && got != want || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %q, %v", pattern, got, err)
		}
	}
}
