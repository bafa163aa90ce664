package backupcmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/backup"
)

// As in a StatefulSet, whose pods share a configuration and get their addresses from --advertise.
func TestConfigurationMayLeaveAdvertiseToTheFlag(t *testing.T) {
	path := filepath.Join(t.TempDir(), "member.yaml")
	for text, wantErr := range map[string]bool{"": false, "unknown_setting: 1\n": true} {
		text += "insecure: true\nraft: ':10089'\nnetwork: { join: [ '127.0.0.2:10090' ] }\n"
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := loadMember(path); (err != nil) != wantErr {
			t.Errorf("got %v for:\n%s", err, text)
		}
	}
}

func TestDryRunChecksTheConfiguration(t *testing.T) {
	path := filepath.Join(t.TempDir(), "member.yaml")
	if err := os.WriteFile(path, []byte("uploaders: [ { spool: missing, nexthop: [ { match: '', cluster: a } ] } ]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	f := restoreFlags{Options: backup.Options{DryRun: true}}
	err := f.finish(t.Context(), backup.Archive{Manifest: backup.Manifest{Config: path, DataDir: t.TempDir()}}, &restored{})
	if err == nil || !strings.Contains(err.Error(), "missing does not exist") {
		t.Errorf("got %v, want the problem of the configuration", err)
	}
}
