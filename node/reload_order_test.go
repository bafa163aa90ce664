package node

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func TestConcurrentReloadsApplyTheNewestFileLast(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		relayConfig(t, dir, "[ { match: '', cluster: c } ]")
		file := filepath.Join(dir, "relay.yaml")
		var held atomic.Bool
		reads, proceed := make(chan struct{}), make(chan struct{})
		opened := false
		cfg, err := Load(file, func(variable string) string {
			if opened && variable == "BUCKET_RELAY_HTTP" && held.CompareAndSwap(false, true) { // Load has read the file by now
				close(reads)
				<-proceed
			}
			return ""
		}, config.Overrides{})
		if err != nil {
			t.Fatal(err)
		}
		n := mustOpen(t, cfg)
		opened = true
		var both sync.WaitGroup
		reload := func() {
			both.Go(func() {
				if _, err := n.reloadFile(httpapi.ReloadRequest{}); err != nil {
					t.Error(err)
				}
			})
		}
		reload()
		<-reads
		withRules(t, dir, "[ { match: '', cluster: newest } ]")
		reload()
		time.Sleep(time.Second) // if a bug lets the second reload proceed, it finishes
		close(proceed)
		both.Wait()
		if u := n.outboxes.Configuration()[0]; !strings.Contains(u.Nexthop.String(), "newest") {
			t.Errorf("the older rules are in effect: %s", u.Nexthop)
		}
	})
}

// onMessage calls do for each message of the log.
type onMessage struct {
	slog.Handler
	do func(message string)
}

func (h onMessage) Enabled(context.Context, slog.Level) bool { return true }
func (h onMessage) WithAttrs([]slog.Attr) slog.Handler       { return h }
func (h onMessage) Handle(_ context.Context, r slog.Record) error {
	h.do(r.Message)
	return nil
}

func TestReloadWaitsForTheStart(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		cfg := relayConfig(t, t.TempDir(), "[ { match: '', cluster: c } ]")
		cfg.HTTP = fmt.Sprintf("127.0.0.1:%d", nodetest.FreePort(t))
		var mu sync.Mutex
		var order []string
		reloaded := make(chan struct{})
		n, err := environmentOf(t).Open(t.Context(), cfg, "test", slog.New(onMessage{slog.DiscardHandler, func(message string) {
			switch message {
			case "ready", "configuration reloaded":
				mu.Lock()
				defer mu.Unlock()
				order = append(order, message)
			case "uploading":
				go func() {
					defer close(reloaded)
					c, err := httpapi.NewClientWith(httpapi.Access{From: simnet.Machine(t)}, cfg.HTTP)
					if err == nil {
						_, err = c.Reload(t.Context())
					}
					if err != nil {
						t.Error(err)
					}
				}()
				time.Sleep(time.Second) // if a bug lets the reload proceed, it finishes
			}
		}}))
		if err != nil {
			t.Fatal(err)
		}
		<-reloaded
		if err := n.Close(); err != nil {
			t.Error(err)
		}
		if got := strings.Join(order, ", "); got != "ready, configuration reloaded" {
			t.Error(got)
		}
	})
}
