//go:build root && linux

package node

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

func TestDeniedStartNamesTheFilesOfAnotherUser(t *testing.T) {
	cfg := config.Config{DataDir: t.TempDir(), Uploaders: []config.Uploader{{Spool: "/srv/A"}}, Collectors: []config.Collector{{Spool: "/srv/B"}}}
	if err := datadir.WriteIdentity(cfg.DataDir, datadir.Identity{}); err != nil {
		t.Fatal(err)
	}
	if err := explainOtherOwner(fs.ErrPermission, cfg); strings.Contains(err.Error(), "chown") {
		t.Errorf("with the user's own files: %v", err)
	}
	if err := os.Chown(filepath.Join(cfg.DataDir, datadir.IdentityFile), 4321, -1); err != nil {
		t.Fatal(err)
	}
	want := "chown -R root " + cfg.DataDir + " /srv/A/.relay /srv/B/.relay"
	if err := explainOtherOwner(fs.ErrPermission, cfg); !strings.HasSuffix(err.Error(), want) {
		t.Errorf("got %v, want %s", err, want)
	}
}
