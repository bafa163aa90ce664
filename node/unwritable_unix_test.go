//go:build unix

package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestUnclaimableFilesFailNoProbe(t *testing.T) {
	t.Parallel()
	if os.Geteuid() == 0 {
		t.Skip("root ignores permissions")
	}
	dir := t.TempDir()
	n := mustOpen(t, relayConfig(t, dir, "[ { match: '', cluster: c } ]"))
	out := filepath.Join(dir, "out")
	f, err := os.Create(filepath.Join(out, "a")) // not claimed while it is open
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.Chmod(out, 0o750) })
	if err := os.Chmod(out, 0o550); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the outbox is stuck and the node is not blocked", func() (bool, string) {
		s, blocked := n.Spools().Spools[0], n.Blocked()
		return s.Status == httpapi.StatusStuck && strings.Contains(s.Reason, "cannot be claimed: permission denied") && blocked == "",
			fmt.Sprintf("%+v %s", s, blocked)
	})
}
