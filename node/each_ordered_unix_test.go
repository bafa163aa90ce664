//go:build unix

package node

import (
	"context"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
)

func TestNodeNamesTheFileInFrontOfABlockedKey(t *testing.T) {
	cfg := relayConfig(t, t.TempDir(), "[ { match: '', cluster: c } ]")
	cfg.Collectors[0].Numbered = true
	n := mustOpen(t, cfg)
	awaitCondition(t, n, httpapi.KindInbox, "ok", "", "")
	in := cfg.Collectors[0].Spool
	for _, name := range []string{"000000000001.17-created", "000000000002.17-cancelled"} {
		nodetest.MustWrite(t, filepath.Join(in, name), "")
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() {
		ended <- each.Run(ctx, ctx, each.Config{Inbox: in, Command: []string{"false"}, Ordered: true, Key: `^\d+`, Parallel: 1, Tries: 1})
	}()
	defer func() {
		if stop(); <-ended != nil {
			t.Error("each failed")
		}
	}()
	const behind = "behind 000000000001.17-created, which is a dead letter"
	nodetest.Eventually(t, "a blocked key", func() (bool, string) {
		n.inboxes.Check(t.Context())
		return n.inboxes.Statuses()[0].Consumer.Order.Dead.Files == 1, ""
	})
	awaitCondition(t, n, httpapi.KindInbox, "stuck", `ordering key "17" `+behind, "dead rm")
	if s := mustTrace(t, n, "000000000002.17-cancelled", httpapi.StepUnread).Steps[0]; !strings.Contains(s.Reason, behind) {
		t.Errorf("%+v", s)
	}
}
