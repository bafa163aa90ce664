package naming

import (
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

func mustOpenNodeNames(t *testing.T, dir string) *nodeNames {
	t.Helper()
	b, err := openNodeNames(dir, new(datadir.Backlog), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestNamesOutliveTheirNodesAndARestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	bareNames := []byte(`{"version":1,"nodes":{"a":"hub"}}`)
	if err := os.WriteFile(filepath.Join(dir, datadir.NodeNamesFile), bareNames, 0o600); err != nil {
		t.Fatal(err)
	}
	b := mustOpenNodeNames(t, dir)
	b.add(map[string]string{"b": "lyon", "c": "oslo"})
	b.add(map[string]string{"b": "b", "c": "bergen", "d": ""})
	b.flush(slog.New(slog.DiscardHandler))
	if got, want := mustOpenNodeNames(t, dir).all(), (map[string]string{"a": "hub", "b": "lyon", "c": "bergen"}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestFullNameBookForgetsTheNodeThatLeftFirst(t *testing.T) {
	t.Parallel()
	b := mustOpenNodeNames(t, t.TempDir())
	for i := range maxNodeNames {
		b.byID[fmt.Sprint(i)] = nodeName{Name: "shop", SeenMS: int64(i)}
	}
	if b.add(map[string]string{"0": "shop"}); len(b.unsaved) > 0 {
		t.Error("a known name causes a write")
	}
	b.add(map[string]string{"new": "kiosk"})
	if got := b.all(); len(got) != maxNodeNames || got["0"] != "shop" || got["1"] != "" || got["new"] != "kiosk" {
		t.Errorf("%d names: listed %q, oldest %q, new %q", len(got), got["0"], got["1"], got["new"])
	}
}
