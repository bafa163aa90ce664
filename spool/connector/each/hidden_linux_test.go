package each

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestHiddenFilesOfATreeInboxAreReported(t *testing.T) {
	t.Parallel()
	w := newFixture(t, "true")
	w.cfg.Subdirectories = true
	w.cfg.seams.checkInterval = time.Millisecond
	mustSucceed(t, os.Mkdir(filepath.Join(w.in, relayDir), 0o755))
	nodetest.MustWrite(t, filepath.Join(w.in, relayDir, spool.TreeFlag), "")
	w.put(".env", "plain")
	w.start()
	w.await("plain done")
	nodetest.Eventually(t, "the report", func() (bool, string) {
		log := w.errorLog()
		return strings.Contains(log, "skipping hidden files") && strings.Contains(log, `".env"`), log
	})
	wantFiles(t, "inbox", files(t, w.in), ".env=.env")
}
