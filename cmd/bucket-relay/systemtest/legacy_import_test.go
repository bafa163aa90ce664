package systemtest

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// The demo configurations of bucket-relay for Node.js must import unchanged, for each kind of network.
func TestNodeJSConfigurationsAreImported(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	o := newLegacyPrograms(t)
	demo := filepath.Join(o.dir, "demo") // a copy, because the configurations create directories next to themselves
	if err := os.CopyFS(demo, os.DirFS(filepath.Join(filepath.Dir(o.lib), "demo"))); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct{ name, files, want string }{
		{"gateway", "gateway/conf/uploader.js", "1 outbox, 0 inboxes"},
		{"visualize with a legacy network server", "visualize/conf/uploader.js visualize/conf/collector.js", "1 outbox, 1 inbox"},
		{"archive in the static network", "archive/conf/collector.js network/static.js", "0 outboxes, 1 inbox"},
		{"all in a network of its own", "gateway/conf/uploader.js visualize/conf/uploader.js visualize/conf/collector.js archive/conf/collector.js network/dynamic.js", "2 outboxes, 2 inboxes"},
	} {
		t.Run(test.name, func(t *testing.T) {
			yaml := filepath.Join(t.TempDir(), "relay.yaml")
			args := []string{"import", "--out", yaml}
			for file := range strings.FieldsSeq(test.files) {
				args = append(args, filepath.Join(demo, file))
			}
			// The demo's containers may be using the default port.
			env := []string{"BUCKET_RELAY_DATA_DIR=" + t.TempDir(), "BUCKET_RELAY_HTTP=127.0.0.1:" + strconv.Itoa(freePort(t))}
			for _, args := range [][]string{args, {"check", "--config", yaml}} {
				p := startProcess(t, filepath.Join(t.TempDir(), "log"), relayBinary(t), env, args...)
				if code := p.awaitEnd(waitLimit).ExitCode(); code != 0 {
					t.Fatalf("%s: exit code %d\n%s", args[0], code, p.output())
				}
				if args[0] == "check" && !strings.Contains(p.output(), test.want) {
					t.Errorf("check says %s, want %s", p.output(), test.want)
				}
			}
		})
	}
}
