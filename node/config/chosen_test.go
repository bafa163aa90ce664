package config

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestChosenOptionsReadAsTheyWereTyped(t *testing.T) {
	for _, typed := range []string{"", "max_age=30d", "max_age=36h", "exclude_from=" + filepath.Join(t.TempDir(), "excludes"), "rate=2MB/s subdirectories", "ignore=^a max_age=2h name=lab previous_versions=0B rate=128KB/s watch=false"} {
		o, err := OutboxSchema().Parse(strings.Fields(typed))
		if err != nil {
			t.Fatal(err)
		}
		c, err := OutboxSchema().decode(o)
		if got := strings.Join(c.Uploaders[0].ChosenOptions(), " "); err != nil || got != typed {
			t.Errorf("got %q and %v, want %q", got, err, typed)
		}
	}
	inbox := defaultCollector().withOptions([]string{OptionReplace})
	inbox.Port = 10100
	inbox.FileMode = 0o644
	inbox.MaxFileBytes = 2 << 30
	if got := strings.Join(inbox.ChosenOptions(), " "); got != "replace file_mode=0644 max_file_size=2GiB" {
		t.Errorf("got %q", got)
	}
}
