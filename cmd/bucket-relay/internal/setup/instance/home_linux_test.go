package instance

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestHomeShowsTheOperatorsFilesAndKeepsItsOwn(t *testing.T) {
	dir, home := t.TempDir(), t.TempDir()
	wantHome := func(want ...string) {
		t.Helper()
		if got, err := filepath.Glob(home + "/*"); err != nil || !slices.Equal(got, want) {
			t.Fatalf("got %v, %v; want %v", got, err, want)
		}
	}
	err := errors.Join(writePrivate(dir, "options", ""), writePrivate(dir, ".netrc", ""), writePrivate(dir, "old", ""),
		linkEntries(dir, home), os.Remove(dir+"/old"), writePrivate(home, "both", ""), writePrivate(dir, "both", ""))
	if err != nil {
		t.Fatal(err)
	}
	if err := linkEntries(dir, home); err == nil || !strings.Contains(err.Error(), "uses "+home+"/both") {
		t.Errorf("a name in both directories: got %v", err)
	}
	wantHome(home+"/.netrc", home+"/both")
	if err := removeLinks(dir, home); err != nil {
		t.Fatal(err)
	}
	wantHome(home + "/both")
}
