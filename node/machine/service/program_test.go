package service

import (
	"os"
	"path/filepath"
	"testing"
)

func TestInstalledProgramIsReplacedOnlyIfItDiffers(t *testing.T) {
	path := filepath.Join(t.TempDir(), "bucket-relay", "bucket-relay.exe")
	mustInstall := func(want bool) {
		t.Helper()
		if isNew, err := installProgram(path); err != nil || isNew != want {
			t.Fatalf("installProgram = %v, %v; want %v", isNew, err, want)
		}
	}
	mustInstall(true)
	mustInstall(false)
	if err := os.WriteFile(path, []byte("another version"), 0o755); err != nil {
		t.Fatal(err)
	}
	mustInstall(true)
	removeReplacedPrograms(path)
	mustInstall(false)
	if entries, _ := os.ReadDir(filepath.Dir(path)); len(entries) != 1 {
		t.Errorf("the directory has %v", entries)
	}
}
