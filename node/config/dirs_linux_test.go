package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTreeInboxHoldsNoLinkToTheConfiguration(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	text := fmt.Sprintf("data_dir: %[1]s/data\ncollectors: [ { cluster: x, tree: true, spool: %[1]s/in } ]", dir)
	err := errors.Join(os.Mkdir(dir+"/in", 0o750), os.Mkdir(dir+"/etc", 0o750), os.WriteFile(dir+"/etc/relay.yaml", []byte(text), 0o600),
		os.Symlink("../etc/relay.yaml", dir+"/in/file"), os.Symlink("../etc", dir+"/in/dir"),
		os.Symlink("in/file", dir+"/chain"), os.Symlink("etc/relay.yaml", dir+"/outside"))
	if err != nil {
		t.Fatal(err)
	}
	for path, isRejected := range map[string]bool{"in/file": true, "in/dir/relay.yaml": true, "chain": true, "outside": false} {
		_, err := Load(filepath.Join(dir, path), func(string) string { return "" }, Overrides{})
		if (err != nil) != isRejected || isRejected != strings.Contains(fmt.Sprint(err), "a sender could replace it") {
			t.Errorf("%s: got %v", path, err)
		}
	}
}
