package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// A collector reports a settled file only after the ledger has the watermark and has dropped the row.
func TestCleanStopSettlesTheLastFile(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
		n := mustOpen(t, cfg)
		nodetest.MustWrite(t, filepath.Join(dir, "sender.yaml"), fmt.Sprintf(`
name: sender
data_dir: %[1]s/sender-data
http: 127.0.0.1:0
network: { static: static.yaml }
uploaders: [ { spool: %[1]s/sender/out, nexthop: [ { match: '', cluster: c } ] } ]
`, dir))
		if err := os.MkdirAll(filepath.Join(dir, "sender", "out"), 0o750); err != nil {
			t.Fatal(err)
		}
		sender := mustOpen(t, mustLoadFile(t, filepath.Join(dir, "sender.yaml")))
		mustDrop(t, filepath.Join(dir, "sender"), "last", "hello")
		id := mustTrace(t, n, "last", "received", "unread").Steps[0].ID
		if err := sender.Close(); err != nil {
			t.Fatal(err)
		}
		url := fmt.Sprintf("http://127.0.0.1:%d/last", cfg.Collectors[0].Port)
		client := simnet.Client(t)
		nodetest.Eventually(t, "a settled receipt", func() (bool, string) {
			_, body := putWithKey(t, client, url, "", id, "hello")
			return strings.Contains(body, `"settled":true`), body
		})
	})
}
