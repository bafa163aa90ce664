//go:build root && linux

package fetch

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

func TestRootDoesNotFetchThroughAUsersLink(t *testing.T) {
	inWorld(t, func(w *world) {
		private, link := w.cfg.Out, filepath.Join(t.TempDir(), "out")
		w.must(errors.Join(os.Symlink(private, link), os.Lchown(link, 70001, -1)))
		w.cfg.Out, w.cfg.OpenDir = link, nil
		w.put("a", "1")
		_, err := Once(w.t.Context(), w.cfg)
		_, isRejected := errors.AsType[*safepath.LinkError](err)
		if entries, _ := os.ReadDir(private); !isRejected || len(entries) > 0 {
			w.t.Errorf("got %v, and the target has %v", err, entries)
		}
	})
}
