package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// Both collectors of the cluster get every file. If their directories are swapped while the node is
// stopped, one finds the other's ledger, which lists files that it never received.
func TestSwappedInboxesMissNoFile(t *testing.T) {
	t.Parallel()
	swap := func(dir string) error {
		return errors.Join(os.Rename(dir+"/a", dir+"/aside"), os.Rename(dir+"/b", dir+"/a"), os.Rename(dir+"/aside", dir+"/b"))
	}
	removeLedgers := func(dir string) error {
		ledgers, err := filepath.Glob(dir + "/[ab]/.relay/ledger*")
		for _, ledger := range ledgers {
			err = errors.Join(err, os.Remove(ledger))
		}
		return err
	}
	for remedy, do := range map[string]func(dir string) error{"put back": swap, "new ledgers": removeLedgers} {
		t.Run(remedy, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				dir := t.TempDir()
				a, b := dir+"/a", dir+"/b"
				if err := errors.Join(os.Mkdir(dir+"/out", 0o750), os.Mkdir(a, 0o750), os.Mkdir(b, 0o750)); err != nil {
					t.Fatal(err)
				}
				nodetest.MustWrite(t, dir+"/static.yaml", fmt.Sprintf("clusters: { c: [ { id: a, address: 127.0.0.1, port: %d }, { id: b, address: 127.0.0.1, port: %d } ] }\n",
					nodetest.FreePort(t), nodetest.FreePort(t)))
				start := func(collectors ...string) (*Node, error) {
					text := "name: n\ndata_dir: data\nhttp: 127.0.0.1:0\nnetwork: { static: static.yaml }\nuploaders: [ { spool: out, nexthop: '\"c\"' } ]\ncollectors:\n"
					for _, id := range collectors {
						text += fmt.Sprintf("  - { cluster: c, id: %s, spool: %[1]s }\n", id)
					}
					nodetest.MustWrite(t, dir+"/relay.yaml", text)
					return environmentOf(t).Open(t.Context(), mustLoadFile(t, dir+"/relay.yaml"), "test", nil)
				}
				for _, ids := range [][]string{{"a", "b"}, {"a"}} {
					n, err := start(ids...)
					if err != nil {
						t.Fatal(err)
					}
					if len(ids) == 1 { // only a receives the file, and its consumer removes it
						nodetest.MustWrite(t, dir+"/out/f", "1")
						awaitFile(t, n, a+"/f", "1")
						if err := os.Remove(a + "/f"); err != nil {
							t.Fatal(err)
						}
					}
					if err := n.Close(); err != nil {
						t.Fatal(err)
					}
				}
				if err := swap(dir); err != nil {
					t.Fatal(err)
				}
				n, err := start("a", "b")
				if err != nil {
					t.Fatal(err)
				}
				defer func() { _ = n.Close() }()
				if st := n.Status(); st.Status != httpapi.StatusStuck || !strings.Contains(st.Why, "was the directory of inbox b") ||
					!strings.HasPrefix(st.Remedy, "restore the previous directory") {
					t.Errorf("after the start: %+v", st)
				}
				if err := do(dir); err != nil {
					t.Fatal(err)
				}
				nodetest.Eventually(t, "both inboxes are open", func() (bool, string) {
					n.inboxes.Check(t.Context())
					return n.Status().Ready, n.Status().Reason
				})
				st := n.Status()
				if warns := strings.Contains(strings.Join(st.Warnings, "\n"), "published again"); warns != (remedy == "new ledgers") {
					t.Errorf("warnings: %q", st.Warnings)
				}
				awaitFile(t, n, filepath.Join(b, "f"), "1")
			})
		})
	}
}
