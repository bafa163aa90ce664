package outbox

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

func TestLeftoversAreTheFilesThatTheOutboxWouldSend(t *testing.T) {
	t.Parallel()
	const id = "00000000000000aa.1f"
	dir := t.TempDir()
	for _, name := range []string{
		"a.csv", "b.txt", ".hidden.csv", "sub/c.csv", "tmp/d.csv", ".relay/versions/e.csv",
		".relay/queues/c@one/" + id + ".f.csv", ".relay/queues/c@two/" + id + ".f.csv",
		".relay/dead/c@one/" + id + "0.g.csv", ".relay/dead/c@one/" + id + "0-why.g.csv",
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for want, sent := range map[int]Selection{
		3: {Filter: regexp.MustCompile(`csv$`)},
		4: {},
		5: {Subdirectories: true, Ignore: regexp.MustCompile(`^tmp/`)},
		6: {Subdirectories: true},
	} {
		if got, err := CountLeftovers(dir, sent); err != nil || got.Files != want || got.Oldest.IsZero() {
			t.Errorf("%+v: %+v, %v; want %d files", sent, got, err, want)
		}
	}
}
