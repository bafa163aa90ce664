package node

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func (r *resident) countCopies(pattern string) int {
	files, err := filepath.Glob(filepath.Join(r.dir, "in", pattern))
	r.world.must(err)
	return len(files)
}

func TestCopiedFileIsInTheHistoryAndMeetsAnExpectation(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, hub := copyingHub(t, "")
		hub.restartEdited("uploaders:", "expect: [ { cluster: prices, every: 1m } ]\nuploaders:")
		w.awaitLeader(hub)
		shop := w.addShop("shop", "")
		time.Sleep(3 * time.Minute)
		hub.awaitResponse("/metrics", `relay_expect_missing_senders{.*} 1\n`)
		mustDrop(t, hub.dir, "list", "123")
		shop.awaitCopy("list", "123")
		hub.awaitResponse("/metrics", `relay_expect_missing_senders{.*} 0\n`)

		var got []string
		_, err := hub.adminClient().History(t.Context(), httpapi.HistoryFilter{}, func(d httpapi.Delivery) error {
			got = append(got, fmt.Sprintf("%s %d %s %s", d.Name, d.Size, d.Sender, d.Cluster))
			return nil
		})
		if err != nil || fmt.Sprint(got) != "[list 3 hub prices]" {
			t.Errorf("history: %q, %v", got, err)
		}
	})
}

func TestCopiedFileKeepsToTheWindowAndTheRate(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		opens := time.Now().UTC().Truncate(time.Minute).Add(2 * time.Minute)
		window := opens.Format("15:04-") + opens.Add(time.Hour).Format("15:04 UTC")
		w, hub := copyingHub(t, ", rate: 10KB/s, send_window: '"+window+"'")
		shop := w.addShop("shop", "")
		noise := make([]byte, 300_000)
		_, _ = rand.Read(noise) // never fails
		mustDrop(t, hub.dir, "list", string(noise))
		shop.awaitCopy("list", string(noise))
		if took := time.Since(opens); took < 20*time.Second || took > time.Minute {
			t.Errorf("the file arrived %v after the window opened, want about 30s", took)
		}
	})
}

func TestCopiedFilesAreSharedInModesOneAndKey(t *testing.T) {
	t.Parallel()
	for _, spec := range []httpapi.ClusterSpec{{Mode: fsm.ModeOne}, {Mode: fsm.ModeKey, Key: "^(.)-"}} {
		simnet.Run(t, string(spec.Mode), func(t *testing.T) {
			w, hub := copyingHub(t, ", copy_buffer: 1MiB") // holds 16 files
			w.must(hub.adminClient().SetCluster(t.Context(), "prices", spec))
			a, b := w.addShop("a", ""), w.addShop("b", "")
			hub.awaitOutbox("two inboxes", func(s httpapi.Spool) bool { return len(s.Targets) == 2 })
			const routingKeys, files = 4, 20
			for i := range files {
				mustDrop(t, hub.dir, fmt.Sprint(i%routingKeys, "-", i), "x")
			}
			hub.awaitOutbox("all deliveries", func(s httpapi.Spool) bool {
				return a.countCopies("?-*")+b.countCopies("?-*") >= files && s.Queued+s.InFlight == 0
			})
			for i := range routingKeys {
				inA, inB := a.countCopies(fmt.Sprint(i, "-*")), b.countCopies(fmt.Sprint(i, "-*"))
				if isSplit := spec.Mode == fsm.ModeKey && inA*inB > 0; isSplit || inA+inB != files/routingKeys {
					t.Errorf("routing key %d: the inboxes have %d and %d files", i, inA, inB)
				}
			}
		})
	}
}

func TestCopiedBacklogOfADrainedInboxIsReportedAndCanBeResent(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, hub := copyingHub(t, ", copy_buffer: 1MiB")
		shop, slow := w.addShop("shop", ""), w.addShop("slow", ", acknowledge: processed")
		hub.awaitOutbox("two inboxes", func(s httpapi.Spool) bool { return len(s.Targets) == 2 })
		large, inbox := strings.Repeat("x", 1<<20), slow.Spools().Spools[0].Name
		mustDrop(t, hub.dir, "a", large)
		slow.awaitCopy("a", large)
		time.Sleep(time.Second) // the remedy has whole seconds
		mustDrop(t, hub.dir, "b", "2")
		shop.awaitCopy("b", "2")
		w.must(hub.adminClient().Drain(t.Context(), inbox))
		hub.awaitOutbox("a waiting backlog", func(s httpapi.Spool) bool { return strings.Contains(s.Reason, "draining") })
		w.must(os.Remove(filepath.Join(slow.dir, "in", "a")))
		hub.awaitOutbox("a dropped backlog", func(s httpapi.Spool) bool { return strings.Contains(s.Remedy, "--since ") })
		hub.awaitResponse("/metrics", `copy_omitted_files{.*cause="dropped".*} 1\n`, `copy_omitted_files{.*cause="missed".*} 0\n`)

		_, rest, _ := strings.Cut(hub.Spools().Spools[0].Remedy, "--since ")
		since, err := time.Parse(time.RFC3339, strings.Fields(rest)[0])
		w.must(err)
		w.must(hub.adminClient().Undrain(t.Context(), inbox))
		nodetest.Eventually(t, "a resend", func() (bool, string) {
			done, err := hub.adminClient().Resend(t.Context(), httpapi.Resend{Since: since, To: inbox}, nil)
			return done.Queued == 1, fmt.Sprint(done, err)
		})
		slow.awaitCopy("b", "2")
	})
}
