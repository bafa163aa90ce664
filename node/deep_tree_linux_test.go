package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func TestTreeIsCopiedDownTo64Levels(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, hub := copyingHub(t, ", tree: true")
		shop := w.addShop("shop", ", tree: true")
		deepest := strings.Repeat("package/", 64)
		w.must(os.MkdirAll(filepath.Join(hub.dir, "draft", deepest), 0o750))
		nodetest.MustWrite(t, filepath.Join(hub.dir, "draft", deepest, "Order.java"), "1")
		w.must(os.MkdirAll(filepath.Join(hub.dir, "draft", deepest, "beyond"), 0o750))
		w.must(os.Rename(filepath.Join(hub.dir, "draft", "package"), filepath.Join(hub.dir, "out", "package")))
		hub.stop()
		hub.start()
		shop.awaitCopy(deepest+"Order.java", "1")
		hub.awaitOutbox("the true cause", func(s httpapi.Spool) bool {
			return strings.Contains(s.Reason, "more than 64 levels deep") && strings.Contains(s.Remedy, "higher level")
		})
	})
}
