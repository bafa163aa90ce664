package config

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// Every stat allocates, so the allocations show whether directories are read once or once per pair.
func TestDirectoriesAreReadOnceEach(t *testing.T) {
	allocations := func(collectors int) float64 {
		dir := t.TempDir()
		c := Config{DataDir: filepath.Join(dir, "data")}
		for i := range collectors {
			inbox := filepath.Join(dir, fmt.Sprint(i))
			if err := os.Mkdir(inbox, 0o750); err != nil {
				t.Fatal(err)
			}
			c.Collectors = append(c.Collectors, Collector{Spool: inbox})
		}
		return testing.AllocsPerRun(1, func() { c.checkDirectories(new(Problems)) })
	}
	if few, many := allocations(20), allocations(200); many > 15*few {
		t.Errorf("%.0f allocations for 20 collectors, %.0f for 200", few, many)
	}
}
