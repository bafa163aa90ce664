package systemtest

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// A static network has no list of names, so the name is the one that the sender states.
func TestEachKnowsTheSenderInAnOrdinaryInbox(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	in := w.inbox("c1", "c")
	if errors.Is(unix.Setxattr(in.dir, "user.test", nil, 0), unix.ENOTSUP) {
		t.Skip("the file system has no extended attributes")
	}
	out := w.outbox("out", "c")
	w.node("down", in).startReady()
	w.node("shop-3", out).startReady()
	out.put("sales.csv")
	each := startProcess(t, filepath.Join(w.dir, "each.log"), relayBinary(t), nil, "each", in.dir, "--", "sh", "-c", `echo "$RELAY_NAME from $RELAY_SENDER."`)
	nodetest.Within(t, waitLimit, "the command to name the sender", func() (bool, string) {
		return strings.Contains(each.output(), "sales.csv from shop-3."), each.output()
	})
}
