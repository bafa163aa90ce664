package preflight

import (
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/config"
)

func TestOnlyDefaultArchivesAreCreated(t *testing.T) {
	dir := t.TempDir()
	own, named := filepath.Join(dir, "archives", "1"), filepath.Join(dir, "unmounted")
	CreateManaged(config.Config{Uploaders: []config.Uploader{{Archive: own, HasDefaultArchive: true}, {Archive: named}}})
	if !config.Exists(own) || config.Exists(named) {
		t.Errorf("the default archive exists: %v; the named archive exists: %v", config.Exists(own), config.Exists(named))
	}
}
