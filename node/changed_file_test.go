package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/node/sending/httplink"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// interceptingSender calls middle once, when half of the first file has been read.
type interceptingSender struct {
	link.Link
	middle func()
}

func (w interceptingSender) Send(ctx context.Context, offers []link.Offer) []spool.Result {
	o := offers[0] // the test has one file
	o.Body = halfway{o.Body, o.Size / 2, w.middle}
	return w.Link.Send(ctx, []link.Offer{o})
}

type halfway struct {
	io.ReaderAt
	half   int64
	middle func()
}

func (h halfway) ReadAt(p []byte, off int64) (int, error) {
	if off >= h.half {
		h.middle()
	}
	return h.ReaderAt.ReadAt(p, off)
}

// A large file that changes while it is sent is sent again under a new id. The partial upload of the
// old id is never resumed, and the watermark in the new request makes the collector drop it.
func TestCollectorDropsThePartialUploadOfAChangedFile(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		cfg := relayConfig(t, t.TempDir(), `'"c"'`)
		cfg.Uploaders = nil
		receiver := mustOpen(t, cfg)
		c, _ := receiver.Table().Collector("c1")
		dir := t.TempDir()
		content := make([]byte, 17<<20) // large enough to be hashed while it is sent
		if err := os.WriteFile(filepath.Join(dir, "big"), content, 0o644); err != nil {
			t.Fatal(err)
		}
		f, err := os.OpenFile(filepath.Join(dir, "big"), os.O_WRONLY|os.O_APPEND, 0)
		if err != nil {
			t.Fatal(err)
		}
		appendOnce := sync.OnceFunc(func() {
			if _, err := f.WriteString("more"); err != nil {
				t.Error(err)
			}
			_ = f.Close()
		})
		links := httplink.NewPool(httplink.Config{Access: httpapi.Access{From: simnet.Machine(t)}})
		t.Cleanup(links.Close)
		open := func(to link.Endpoint) link.Link { return interceptingSender{links.Open(to), appendOnce} }
		// With intake.Rename the outbox trusts the producer not to write any more, which this test violates.
		ob, err := outbox.Open(t.Context(), outbox.Config{Dir: dir, Config: intake.Config{Ready: intake.Rename}})
		if err != nil {
			t.Fatal(err)
		}
		table := fsm.Table{Index: 1, Clusters: map[fsm.ClusterName]fsm.Cluster{"c": {Name: "c", Mode: fsm.ModeAll, Collectors: []fsm.Collector{c}}}}
		up := delivery.Open(delivery.Config{MaxConn: 8, MaxLoaded: 4096, Network: func() string { return "" }, Logger: slog.New(slog.DiscardHandler)},
			ob, open, delivery.Routes{Rules: toClusterC{}, Table: table})
		t.Cleanup(func() {
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			defer cancel()
			if err := errors.Join(up.Close(ctx), ob.Close()); err != nil {
				t.Error(err)
			}
		})
		want := int64(len(content) + len("more"))
		nodetest.Eventually(t, "the changed file is published and no partial upload remains", func() (bool, string) {
			st, err := os.Stat(filepath.Join(cfg.Collectors[0].Spool, "big"))
			s := receiver.inboxes.Statuses()[0].Stats
			delivered := err == nil && st.Size() == want
			return delivered && s.Published == 1 && s.Partials == 0, fmt.Sprintf("%v, %+v, %+v", err, s, up.Status())
		})
	})
}

// toClusterC routes every file to cluster c.
type toClusterC struct{}

func (toClusterC) Named() []fsm.ClusterName { return []fsm.ClusterName{"c"} }

func (r toClusterC) Clusters(string, int64) ([]fsm.ClusterName, intake.Reason) {
	return r.Named(), intake.Reason{}
}
