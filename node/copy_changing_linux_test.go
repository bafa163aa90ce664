package node

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func TestWaitReturnsBesideAFileThatKeepsChanging(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, hub := copyingHub(t, "")
		shop := w.addShop("shop", ", on_conflict: replace")
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		var logger sync.WaitGroup
		defer logger.Wait()
		defer cancel()
		logger.Go(func() {
			for text := "x"; ctx.Err() == nil; text += "x" {
				_ = os.WriteFile(filepath.Join(hub.dir, "out", "track.csv"), []byte(text), 0o600) // the inbox shows a failure
				time.Sleep(200 * time.Millisecond)
			}
		})
		time.Sleep(2 * time.Second)
		state, err := hub.adminClient().Wait(ctx, httpapi.Wait{}, func(httpapi.Waited) {})
		w.must(err)
		got, err := os.ReadFile(filepath.Join(shop.dir, "in", "track.csv"))
		if state.Outcome() != httpapi.WaitDelivered || len(got) < 10 {
			t.Errorf("the wait says %+v, and the inbox has %q: %v", state, got, err)
		}
	})
}

func TestMarkerWhoseDataHasVanishedIsReported(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, hub := copyingHub(t, ", send_last: DONE, copy_buffer: 1MiB")
		shop := w.addShop("shop", "")
		out := filepath.Join(hub.dir, "out")
		nodetest.MustWrite(t, filepath.Join(out, "first"), "x")
		shop.awaitCopy("first", "x")
		shop.stop()
		for _, name := range []string{"a", "b", "DONE"} {
			nodetest.MustWrite(t, filepath.Join(out, name), strings.Repeat("x", 1<<20))
			time.Sleep(5 * time.Second)
		}
		w.must(os.Remove(filepath.Join(out, "b")))
		shop.start()
		hub.awaitResponse("/v1/spools", "is a marker that is not sent, because b was deleted")
		hub.awaitResponse("/metrics", `copy_omitted_files\{.*missed.*\} 1`)
		state, err := hub.adminClient().Wait(t.Context(), httpapi.Wait{}, func(httpapi.Waited) {})
		w.must(err)
		if _, err := os.Stat(filepath.Join(shop.dir, "in", "DONE")); err == nil || state.Outcome() != httpapi.WaitFailed {
			t.Errorf("the wait says %+v; the marker: %v", state, err)
		}
	})
}
