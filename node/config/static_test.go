package config

import (
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
)

func TestFailoverNeverInAStaticFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "static.yaml")
	mustWrite(t, path, "clusters: { c: { mode: one, failover_after: never, collectors: [ { id: a, address: 127.0.0.1, port: 1 } ] } }")
	table, problems := loadStatic(path)
	if got := table.Clusters["c"].FailoverAfter; len(problems) > 0 || got != fsm.FailoverNever {
		t.Errorf("failover_after is %v, problems: %v", got, problems)
	}
}

func TestChosenFailoverOf30sIsNotTheDefault(t *testing.T) {
	for setting, want := range map[string]string{"": "default", "failover_after: 30s,": "30s"} {
		path := filepath.Join(t.TempDir(), "static.yaml")
		mustWrite(t, path, "clusters: { c: { mode: one, "+setting+" collectors: [ { id: a, address: 127.0.0.1, port: 1 } ] } }")
		table, problems := loadStatic(path)
		if got := fsm.FormatFailover(table.Clusters["c"].FailoverAfter); len(problems) > 0 || got != want {
			t.Errorf("%q: failover_after is %s, problems: %v", setting, got, problems)
		}
	}
}
