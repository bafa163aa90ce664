package node

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

func TestEachTokenHasItsOwnIdempotencyKeys(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		n, _ := closedNode(t, func(*config.Config) {})
		client, url := browser(t, n), fmt.Sprintf("https://127.0.0.1:%d/order", n.cfg.Collectors[0].Port)
		for _, content := range []string{"from a", "from b"} {
			token := n.sign(time.Now(), keyring.ScopeSend+"c")
			for _, want := range []int{http.StatusCreated, http.StatusOK} {
				if status, body := putWithKey(t, client, url, token, "order-1", content); status != want || !strings.Contains(body, `"id":"order-1"`) {
					t.Errorf("%s: got %d %s, want %d", content, status, body, want)
				}
			}
		}
	})
}

func TestPossibleDuplicateSurvivesAHop(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		if runtime.GOOS != "linux" {
			t.Skip("files have tags only on Linux")
		}
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
		n := mustOpen(t, cfg)
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, fmt.Sprintf("http://127.0.0.1:%d/first", cfg.Collectors[0].Port), strings.NewReader("hello"))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Relay-Possible-Duplicate", "?1")
		req.Close = true
		resp, err := simnet.Client(t).Do(req)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		if s := mustTrace(t, n, "first", "received", "unread").Steps[0]; !s.PossibleDuplicate {
			t.Errorf("first hop: %+v", s)
		}
		if err := os.Rename(filepath.Join(dir, "in", "first"), filepath.Join(dir, "out", "second")); err != nil {
			t.Fatal(err)
		}
		mustDrop(t, dir, "certain", "hello")
		inbox, err := disk.Open(filepath.Join(dir, "in"))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = inbox.Close() }()
		for name, want := range map[string]bool{"second": true, "certain": false} {
			steps := mustTrace(t, n, name, "taken", "received", "delivered", "unread").Steps
			f, err := inbox.Open(name)
			if err != nil {
				t.Fatal(err)
			}
			tag := f.Tag()
			_ = f.Close()
			if tag == "" {
				t.Skip("the file system has no extended attributes")
			}
			if spool.PossibleDuplicate(tag) != want || steps[1].PossibleDuplicate != want || steps[2].PossibleDuplicate != want {
				t.Errorf("%s: want possible duplicate %t, got tag %q and %+v", name, want, tag, steps)
			}
		}
	})
}
