package node

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestCopyTakesOverFromASiteThatWasOffline(t *testing.T) {
	t.Parallel()
	photo := make([]byte, 4<<20)
	if _, err := rand.Read(photo); err != nil {
		t.Fatal(err)
	}
	for dir, settings := range map[string]string{"in": ", on_conflict: replace", "in/hub": ", by_sender: true"} {
		simnet.Run(t, dir, func(t *testing.T) {
			w, hub := copyingHub(t, ", subdirectories: false")
			shop := w.addShop("shop", settings)
			shop.stop()
			hub.stop()
			had := filepath.Join(shop.dir, dir, "photo")
			w.must(os.MkdirAll(filepath.Dir(had), 0o750))
			w.must(os.WriteFile(had, photo, 0o400))
			mustDrop(t, hub.dir, "photo", string(photo))
			hub.restartEdited("subdirectories: false", "subdirectories: true")
			hub.awaitOutbox("a reported wait", func(s httpapi.Spool) bool {
				return s.Code == spool.CodeCopy && strings.Contains(s.Reason, "existing files wait")
			})
			shop.start()
			hub.awaitOutbox("the takeover", func(s httpapi.Spool) bool { return s.Queued+s.InFlight == 0 })
			st, err := os.Stat(had)
			w.must(err)
			if _, err := os.Stat(had + "~2"); err == nil || st.Mode() != 0o400 {
				t.Errorf("the file was doubled or rewritten: %v, %v", err, st.Mode())
			}
			if sent := hub.Spools().Spools[0].Targets[0].WireBytes; sent > uint64(len(photo)/100) {
				t.Errorf("the takeover cost %d bytes", sent)
			}
		})
	}
}
