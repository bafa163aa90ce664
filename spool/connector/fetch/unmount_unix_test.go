//go:build unix

package fetch

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

func TestUnmountDuringARoundLeavesTheOtherFilesInTheMailbox(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put("a", "1")
		w.put("b", "2")
		var isUnmounted atomic.Bool
		w.cfg.Source, w.cfg.Parallel = &mailbox{partner: w.partner}, 1
		w.cfg.OpenDir = func(path string) (disk.Dir, error) {
			if isUnmounted.Load() {
				return nil, errors.New("the host has unmounted the disk")
			}
			return w.disk.Open(path)
		}
		w.onRead = func(string, int64) error { isUnmounted.Store(true); return nil }
		if _, err := Once(w.t.Context(), w.cfg); err == nil || !strings.Contains(err.Error(), "has unmounted") {
			w.t.Errorf("got %v, want the unmounted disk", err)
		}
		w.wantRemote("b")
		w.onRead, w.cfg.OpenDir = nil, w.disk.Open
		w.mustOnce()
		w.wantOutbox("a", "1", "b", "2")
	})
}
