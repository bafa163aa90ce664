package node

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// awaitClosedFiles waits until a node reports so many files in closed outboxes, and is stuck exactly if there are any.
func awaitClosedFiles(t *testing.T, n *Node, want int) {
	t.Helper()
	nodetest.Eventually(t, fmt.Sprint(want, " files in closed outboxes"), func() (bool, string) {
		spools, files := n.Spools().Spools, 0
		for _, s := range spools {
			if s.Closed {
				files += s.Queued
			}
		}
		status := n.Status()
		return files == want && status.Ready && (status.Status == httpapi.StatusStuck) == (want > 0), fmt.Sprintf("%+v\n%+v", status, spools)
	})
}

func TestOutboxOfAWithdrawnRightStaysVisible(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		s := mustBackUpShop(t, "8760h")
		s.set(httpapi.SiteChange{StopSend: []string{"sales"}})
		s.awaitSpools("in/prices")
		s.awaitOK()
		s.must(s.site.Close())
		s.site = s.mustStartSite(s.siteDir)

		nodetest.MustWrite(t, filepath.Join(s.siteDir, "out", "sales", "late.csv"), "1")
		awaitClosedFiles(t, s.site, 1)
		nodetest.Eventually(t, "the site's report", func() (bool, string) {
			site := s.network.Sites()[0]
			return site.Backlog == 1 && site.Status == httpapi.StatusStuck && strings.Contains(site.Remedy, "sites set shop --send sales"), fmt.Sprintf("%+v", site)
		})
		s.set(httpapi.SiteChange{Send: []string{"sales"}})
		awaitFile(t, s.site, filepath.Join(s.dir, "in", "late.csv"), "1")
		s.awaitOK()
	})
}

func TestClosedOutboxIsReportedUntilItIsDismissed(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		h := mustOpenRightsHub(t)
		file, out := filepath.Join(h.dir, "relay.yaml"), filepath.Join(h.dir, "out")
		raw, err := os.ReadFile(file)
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		must(err)
		without, with := string(raw), string(raw)+"uploaders: [ { spool: out, filter: csv$, nexthop: [ { match: '', cluster: sales } ] } ]\n"
		reload := func(settings string) {
			nodetest.MustWrite(t, file, settings)
			_, err := h.ReloadFile(t.Context())
			must(err)
		}

		// The outbox is closed while the node is stopped. One file is queued, and the filter excludes another.
		reload(with)
		_, err = h.admin.Pause(t.Context(), httpapi.PauseChange{Kind: httpapi.PauseCollector, Name: string(h.Table().Clusters["sales"].Collectors[0].ID)})
		must(err)
		mustDrop(t, h.dir, "queued.csv", "1")
		mustDrop(t, h.dir, "notes.txt", "2")
		nodetest.Eventually(t, "the claim", func() (bool, string) {
			return slices.ContainsFunc(h.reporter.Queues().Queues, func(q httpapi.Queue) bool { return q.Files == 1 }), fmt.Sprint(h.Spools())
		})
		must(h.Close())
		nodetest.MustWrite(t, file, without)
		h.Node = mustOpen(t, mustLoadFile(t, file))
		awaitClosedFiles(t, h.Node, 1)
		mustDrop(t, h.dir, "late.csv", "3")
		awaitClosedFiles(t, h.Node, 2)
		token := h.mustInvite(httpapi.TokenRequest{Scopes: []string{"read"}, Valid: "1h"})
		if _, body := fetch(t, browser(t, h.Node), http.MethodGet, "https://"+h.Addr()+"/metrics", "Bearer "+token.Text, ""); !strings.Contains(body, `relay_outbox_queued_files{outbox="`+out+` (closed)"} 2`) {
			t.Errorf("the metrics lack the closed outbox:\n%s", body)
		}

		reload(with)
		awaitClosedFiles(t, h.Node, 0)
		reload(without)
		awaitClosedFiles(t, h.Node, 2)

		must(os.RemoveAll(out))
		must(os.Mkdir(out, 0o750))
		mustDrop(t, h.dir, "unrelated.csv", "4")
		time.Sleep(2 * checkInterval)
		awaitClosedFiles(t, h.Node, 0)
	})
}

// Nothing drains the previous directory of an outbox until the outbox is configured again.
func TestFormerDirectoryOfAClosedOutboxIsReported(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '', cluster: nobody } ]")
		n, out := mustOpen(t, cfg), filepath.Join(dir, "out")
		mustDrop(t, dir, "stays", "1")
		if err := errors.Join(os.Rename(out, out+".1"), os.Mkdir(out, 0o750)); err != nil {
			t.Fatal(err)
		}
		checkUntil(t, n, "the former outbox", func() (bool, string) { return len(n.outboxes.Statuses()) == 2, fmt.Sprint(n.Spools()) })
		n.outboxes.Reload(nil, func() {})
		awaitClosedFiles(t, n, 1)

		n.outboxes.Reload(withRules(t, dir, "[ { match: '', cluster: c } ]").Uploaders, func() {})
		awaitFile(t, n, filepath.Join(dir, "in", "stays"), "1")
		awaitClosedFiles(t, n, 0)
	})
}
