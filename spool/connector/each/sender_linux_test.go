package each

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
)

// putBy publishes a numbered file as a collector does for a sender.
func (w *fixture) putBy(sender string, number uint64, name string) {
	w.t.Helper()
	staged := filepath.Join(w.in, ".staged")
	nodetest.MustWrite(w.t, staged, name)
	err := unix.Setxattr(staged, "user.bucket-relay.hops", []byte("hop"+spool.SenderTag+sender), 0)
	if errors.Is(err, unix.ENOTSUP) {
		w.t.Skip("the file system has no extended attributes")
	}
	if err := errors.Join(err, os.Rename(staged, filepath.Join(w.in, spool.NumberedName(number, name)))); err != nil {
		w.t.Fatal(err)
	}
}

func newSenderFixture(t *testing.T, script string) *fixture {
	t.Helper()
	w := newOrderedFixture(t, script+"\nRELAY_NAME=$RELAY_SENDER:$RELAY_NAME")
	w.cfg.Key, w.cfg.BySender, w.cfg.Parallel = "", true, 4
	return w
}

func TestSendersRunInParallelAndEachInOrder(t *testing.T) {
	t.Parallel()
	w := newSenderFixture(t, `test $RELAY_NAME != 1 || { until test -s log; do sleep 0.01; done; test $RELAY_ATTEMPT = 3 || exit 1; }`)
	w.putBy("a", 1, "1")
	w.putBy("a", 2, "2")
	w.start()
	w.putBy("b", 3, "3")
	w.awaitLog("b:3", "a:1", "a:2")
}

// The failing command replaces its input, and the second run knows the dead letter only from the disk.
func TestDeadLetterBlocksOnlyItsSender(t *testing.T) {
	t.Parallel()
	w := newSenderFixture(t, `test $RELAY_NAME != 1 || test -e fixed || { cp "$1" new && mv new "$1"; exit 65; }`)
	w.cfg.Command = append(w.cfg.Command, "{}")
	w.putBy("a", 1, "1")
	w.runUntil("000000000001.1 set-aside")
	w.putBy("a", 2, "2")
	w.putBy("b", 3, "3")
	w.start()
	w.awaitOrderStatus(OrderStatus{Dead: BlockedKeys{Keys: 1, Files: 1, Front: "000000000001.1", Key: "a"}})
	w.awaitLog("b:3")
	if find, err := Fronts(t.Context(), w.in); err != nil || find("000000000002.2") != (Front{"000000000001.1", true}) {
		t.Errorf("the dead letter is not in front: %v", err)
	}
	nodetest.MustWrite(t, filepath.Join(filepath.Dir(w.in), "fixed"), "")
	if err := (DeadLetters{Inbox: w.in}).Retry(t.Context(), func(Dead) bool { return true }); err != nil {
		t.Fatal(err)
	}
	w.awaitLog("b:3", "a:1", "a:2")
}

func TestSenderAndPatternFormOneKey(t *testing.T) {
	keys, err := order{pattern: `^\w`, bySender: true}.compile()
	if f, _ := keys.parse("000000000001.x1", "shop"); err != nil || f.key != "shop/x" {
		t.Errorf("%+v, %v", f, err)
	}
}

func TestFileWithoutASenderIsReported(t *testing.T) {
	t.Parallel()
	w := newSenderFixture(t, "")
	w.putFrom(1, "1", "2")
	w.start()
	w.awaitLog(":1", ":2")
	if n := strings.Count(w.errorLog(), "is unknown"); n != 1 {
		t.Errorf("reported %d times: %s", n, w.errorLog())
	}
}

func TestDirectoryNamesTheSenderOfAFileWithoutATag(t *testing.T) {
	t.Parallel()
	w := newSenderFixture(t, "")
	w.cfg.Ordered, w.cfg.BySender = false, false
	mustSucceed(t, os.Remove(filepath.Join(w.in, relayDir, spool.NumberedFlag)))
	nodetest.MustWrite(t, filepath.Join(w.in, relayDir, spool.BySenderFlag), "")
	if err := os.Mkdir(filepath.Join(w.in, "shop"), 0o755); err != nil {
		t.Fatal(err)
	}
	nodetest.MustWrite(t, filepath.Join(w.in, "shop", "x"), "x")
	w.start()
	w.awaitLog("shop:shop/x")
}
