package node

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// addSiteWithUnfinishedFile returns a site whose inbox has the option worker, and an unread file from the first member.
func (w *world) addSiteWithUnfinishedFile() *resident {
	site := w.addSite("shop")
	if !config.SupportsProcessed(site.dir) {
		w.t.Skip("the file system has no extended attributes")
	}
	site.stop()
	site.editSettings("spool: in", "spool: in, worker: true")
	site.start()
	w.members[0].send(site, "order")
	awaitFile(w.t, w.members[0].Node, filepath.Join(site.dir, "in", "shop.order"), "order")
	return site
}

func TestWorkerWouldLoseOnlyFilesThatNoOtherNodeRetains(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		site := newWorld(t, "hub").addSiteWithUnfinishedFile()
		said, wouldLose := site.inboxes.LeftBehind()
		if wouldLose || !strings.Contains(fmt.Sprint(said), "keeps 1 waiting file; their senders have copies") {
			t.Errorf("a file of another node: %q, %t", said, wouldLose)
		}
		site.send(site, "own")
		awaitFile(t, site.Node, filepath.Join(site.dir, "in", "shop.own"), "own")
		said, wouldLose = site.inboxes.LeftBehind()
		if !wouldLose || !strings.Contains(fmt.Sprint(said), "keeps 2 waiting files, and other nodes have copies of only 1") {
			t.Errorf("a file of the node itself: %q, %t", said, wouldLose)
		}
	})
}

func TestWorkerWithTheOnlyCopyLeavesOnlyByForce(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		n3 := w.members[2]
		if !config.SupportsProcessed(n3.dir) {
			t.Skip("the file system has no extended attributes")
		}
		nodetest.MustWrite(t, filepath.Join(n3.dir, "in", "order"), "1")
		if said, _ := n3.inboxes.LeftBehind(); len(said) > 0 {
			t.Errorf("an archive: %q", said)
		}
		n3.stop()
		n3.editSettings("spool: in", "spool: in, worker: true")
		n3.start()
		w.awaitLeader(w.members...)
		if work := httpapi.UnfinishedOf("n3", n3.Spools().Spools); len(work) != 1 || work[0].Files != 1 {
			t.Errorf("a worker without each has %+v", work)
		}
		c := n3.adminClient()
		if err := c.Leave(t.Context()); !errors.Is(err, httpapi.ErrConflict) || !strings.Contains(err.Error(), "--force") {
			t.Fatalf("without force: %v", err)
		}
		said, err := c.LeaveWith(t.Context(), true)
		if err != nil || !strings.Contains(fmt.Sprint(said), "keeps 1 waiting file; to rescue") {
			t.Errorf("with force: %q, %v", said, err)
		}
	})
}

// Proxy stands in for a client that reads the headers.
func TestAPIWarnsOfFilesOnDepartedMembers(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		w.members[2].stop()
		c := w.members[0].adminClient()
		response := httptest.NewRecorder()
		nodetest.Eventually(t, "the removal", func() (bool, string) {
			err := c.Proxy(response, httptest.NewRequestWithContext(t.Context(), http.MethodDelete, "/v1/members/n3", nil), "n1")
			return err == nil, fmt.Sprint(err)
		})
		if got := response.Header().Get(httpapi.HeaderWarning); !strings.Contains(got, "may be lost") {
			t.Errorf("got the warning %q", got)
		}
	})
}

func TestSiteReportsItsStoppedWorker(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		site := w.addSiteWithUnfinishedFile()
		journal := filepath.Join(site.dir, "in", ".relay", "each")
		for _, dir := range []string{"dead", "try", "later"} {
			w.must(os.MkdirAll(filepath.Join(journal, dir), 0o750))
		}
		nodetest.MustWrite(t, filepath.Join(journal, "served"), "{}")
		nodetest.MustWrite(t, filepath.Join(journal, "id"), "bucket-relay each 2 "+spool.NewSpoolID().String()+"\n")
		time.Sleep(time.Minute) // a notice waits for the next poll
		nodetest.Eventually(t, "the hub's problem", func() (bool, string) {
			problems := w.members[0].reporter.Problems().Problems
			isStopped := func(p httpapi.ListedProblem) bool { return p.Code == spool.CodeWorkerStopped && p.Files == 1 }
			return slices.ContainsFunc(problems, isStopped), fmt.Sprintf("%+v", problems)
		})
		hubWarns := func() bool {
			return slices.ContainsFunc(w.members[0].reporter.Problems().Problems, func(p httpapi.ListedProblem) bool {
				return p.Code == spool.CodeWorkerStopped && p.Severity == spool.SeverityWarning
			})
		}
		if hubWarns() {
			t.Error("the hub warns of a short stop")
		}
		time.Sleep(17 * time.Minute)
		if !hubWarns() {
			t.Error("the hub does not warn of a long stop")
		}
		list, err := w.members[0].adminClient().ProblemsOfAll(t.Context())
		w.must(err)
		if work := list.Unfinished; len(work) != 1 || work[0].Node != "shop" || !work[0].Urgent {
			t.Errorf("the network has the unfinished files %+v", work)
		}
	})
}
