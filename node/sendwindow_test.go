package node

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func TestClosedSendWindowIsReportedAndAReloadOpensIt(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '^alarm', cluster: c, priority: high }, { match: '', cluster: c } ]")
		opens := time.Now().UTC().AddDate(0, 0, 3)
		cfg.Uploaders[0].SendWindow = []string{opens.Weekday().String()}
		n := mustOpen(t, cfg)
		mustDrop(t, dir, "normal", "1")
		mustDrop(t, dir, "alarm", "2")
		awaitFile(t, n, filepath.Join(dir, "in", "alarm"), "2")
		until := opens.Format("until Mon 2006-01-02 00:00 UTC")
		nodetest.Eventually(t, "the file waits", func() (bool, string) {
			list, err := clientOf(t, n).Queues(t.Context())
			q, s := append(list.Queues, httpapi.Queue{})[0], n.Spools().Spools[0]
			return err == nil && q.Files == 1 && *q.LateS == 0 && s.Status == httpapi.StatusWaiting && strings.HasSuffix(s.Reason, until), fmt.Sprintf("%+v %+v", q, s)
		})
		if s := mustTrace(t, n, "normal", "taken", "waiting").Steps[1]; !strings.HasSuffix(s.Reason, until) {
			t.Errorf("%+v", s)
		}
		if _, err := n.ReloadFile(t.Context()); err != nil { // the file has no window
			t.Fatal(err)
		}
		awaitFile(t, n, filepath.Join(dir, "in", "normal"), "1")
	})
}
