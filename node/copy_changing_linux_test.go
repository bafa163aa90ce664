package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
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
			time.Sleep(15 * time.Second) // longer than settle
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

// keepAppending adds a byte to a copied file once in each period, until stop is called.
func (r *resident) keepAppending(name string, period time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(r.world.t.Context())
	var job sync.WaitGroup
	job.Go(func() {
		for ctx.Err() == nil {
			if err := appendByte(filepath.Join(r.dir, "out", name)); err != nil {
				r.world.t.Error(err)
			}
			time.Sleep(period)
		}
	})
	return func() {
		cancel()
		job.Wait()
	}
}

func appendByte(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString("x")
	return errors.Join(err, f.Close())
}

func TestOnlyAnInboxThatReplacesFilesGetsAnUnsettledVersion(t *testing.T) {
	t.Parallel()
	for _, mode := range []fsm.Mode{fsm.ModeAll, fsm.ModeOne} {
		for _, settings := range []string{"", ", on_conflict: replace"} {
			simnet.Run(t, string(mode)+settings, func(t *testing.T) {
				w, hub := copyingHub(t, "")
				shop := w.addShop("shop", settings)
				w.must(hub.adminClient().SetCluster(t.Context(), "prices", httpapi.ClusterSpec{Mode: mode}))
				hub.stop()
				hub.start()
				w.awaitOK(hub, shop)
				defer hub.keepAppending("orders.csv", 200*time.Millisecond)()
				if replaces := settings != ""; replaces {
					nodetest.Within(t, 2*time.Minute, "a version", func() (bool, string) {
						_, err := os.Stat(shop.inboxPath("orders.csv"))
						return err == nil, fmt.Sprint(err)
					})
					return
				}
				time.Sleep(30 * time.Second)
				if _, err := os.Stat(shop.inboxPath("orders.csv")); err == nil {
					t.Error("a part of the file was published")
				}
				s := hub.Spools().Spools[0]
				if !strings.Contains(s.Reason, "orders.csv") || !strings.Contains(s.Remedy, "`replace`") {
					t.Errorf("got %+v", s)
				}
			})
		}
	}
}
