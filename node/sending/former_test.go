package sending

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func TestFormerOutboxesWithOnePathAreAllRecorded(t *testing.T) {
	t.Parallel()
	entries := map[string]formerRecord{}
	for _, id := range []string{"a", "b", "a", "b"} {
		addFormer(entries, "/out", formerRecord{ID: id})
	}
	if len(entries) != 2 || entries["/out"].ID != "a" || entries["/out#b"].Path != "/out" {
		t.Errorf("%+v", entries)
	}
}

func TestDamagedListOfFormerOutboxesIsAnError(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"{", `{"version":2}`} {
		dir := t.TempDir()
		nodetest.MustWrite(t, filepath.Join(dir, datadir.FormersFile), text)
		if _, err := New(t.Context(), Config{DataDir: dir}); err == nil || !strings.Contains(err.Error(), "remove it") {
			t.Errorf("%s: %v", text, err)
		}
	}
}
