//go:build unix

package setup

import (
	"path/filepath"
	"testing"
)

func TestApplyRemovesAnObsoleteDropIn(t *testing.T) {
	p := sitePlan(t.TempDir())
	p.DropIn, p.HTTP = filepath.Join(t.TempDir(), "unit.d", "50-setup.conf"), "127.0.0.1:1"
	if mustApply(t, p); !exists(p.DropIn) {
		t.Fatal("there is no drop-in")
	}
	p.Existing, p.Send, p.Collect, p.DataDir, p.HTTP = Replace, nil, nil, "", ""
	if mustApply(t, p); len(tree(t, filepath.Dir(p.DropIn))) != 1 {
		t.Errorf("got %v", tree(t, filepath.Dir(p.DropIn)))
	}
}
