package node

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// copyingHub starts a member that copies its directory "out" to the cluster prices.
func copyingHub(t *testing.T, settings string) (*world, *resident) {
	w := newWorld(t, "hub")
	hub := w.members[0]
	hub.stop()
	w.must(os.RemoveAll(filepath.Join(hub.dir, "out", ".relay")))
	text := strings.Replace(fmt.Sprintf(worldMember, "hub", `"hub:10090"`, 1), `spool: out, nexthop: 'split(name, ".")[0]'`,
		"copy: out, nexthop: [ { match: '', cluster: prices } ]"+settings, 1)
	nodetest.MustWrite(t, filepath.Join(hub.dir, "relay.yaml"), text)
	hub.start()
	w.awaitOK(hub)
	return w, hub
}

func (w *world) addShop(name, settings string) *resident {
	token, err := w.members[0].adminClient().NewToken(w.t.Context(), httpapi.TokenRequest{Site: name, Valid: "720h", Scopes: []string{"collect:prices"}})
	w.must(err)
	shop := w.add(name, token.Text, `
name: `+name+`
data_dir: data
network: { token_file: secret, tunnel: true, servers: [ "https://hub:10088" ] }
collectors: [ { cluster: prices, spool: in`+settings+` } ]`)
	w.awaitOK(shop)
	return shop
}

func (r *resident) restartEdited(old, replacement string) {
	r.stop()
	r.editSettings(old, replacement)
	r.start()
}

// awaitResponse waits until a route of a member matches all patterns.
func (r *resident) awaitResponse(path string, patterns ...string) {
	t := r.world.t
	t.Helper()
	token, err := r.adminClient().NewToken(t.Context(), httpapi.TokenRequest{Scopes: []string{"read"}, Valid: "1h"})
	r.world.must(err)
	client := browser(t, r.Node)
	for _, pattern := range patterns {
		nodetest.Eventually(t, pattern, func() (bool, string) {
			time.Sleep(time.Second)
			_, body := fetch(t, client, http.MethodGet, "https://"+r.name+":"+httpapi.DefaultPort+path, "Bearer "+token.Text, "")
			return regexp.MustCompile(pattern).MatchString(body), body
		})
	}
}

func (r *resident) awaitCopy(name, content string) {
	r.world.t.Helper()
	nodetest.Within(r.world.t, 16*time.Minute, name+" on "+r.name, func() (bool, string) {
		got, err := os.ReadFile(filepath.Join(r.dir, "in", name))
		return string(got) == content, fmt.Sprint(len(got), err)
	})
}

func (r *resident) awaitOutbox(what string, holds func(httpapi.Spool) bool) {
	r.world.t.Helper()
	nodetest.Within(r.world.t, 2*time.Minute, what, func() (bool, string) {
		s := r.Spools().Spools[0]
		return holds(s), fmt.Sprintf("%+v %+v", s, s.Copy)
	})
}

func TestCopiedFilesReachNewAndEmptiedInboxes(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, hub := copyingHub(t, ", rate: 1MB/s")
		list := strings.Repeat("apples 0.40\n", 5000)
		mustDrop(t, hub.dir, "list", list)
		old := w.addShop("old", ", on_conflict: replace")
		old.awaitCopy("list", list)

		plain, shop := w.addShop("plain", ", on_conflict: suffix"), w.addShop("new", ", on_conflict: replace")
		shop.awaitCopy("list", list)
		shop.stop()
		w.must(errors.Join(os.RemoveAll(filepath.Join(shop.dir, "in")), os.Mkdir(filepath.Join(shop.dir, "in"), 0o750)))
		shop.start()
		shop.awaitCopy("list", list)
		if _, err := os.Stat(filepath.Join(plain.dir, "in", "list")); err == nil {
			t.Error("an inbox for a consumer was refilled")
		}

		resend := httpapi.Resend{Since: time.Now().Add(-time.Hour), To: plain.Spools().Spools[0].Name}
		if done, err := hub.adminClient().Resend(t.Context(), resend, nil); err != nil || done.Queued != 1 {
			t.Fatalf("resend: %+v, %v", done, err)
		}
		plain.awaitCopy("list", list)

		late := w.addShop("late", ", on_conflict: suffix")
		time.Sleep(10 * time.Second)
		late.restartEdited("suffix", "replace")
		late.awaitCopy("list", list)

		mustDrop(t, hub.dir, "list", list+"pears")
		w.must(os.Chtimes(filepath.Join(hub.dir, "out", "list"), time.Time{}, time.Unix(1e8, 0)))
		old.awaitCopy("list", list+"pears")
		hub.awaitOutbox("a patch", func(s httpapi.Spool) bool { return s.Outbox.SavedBytes > 0 })
	})
}

func TestCopiedDirectoryShowsItsBacklogAndProblems(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, hub := copyingHub(t, ", copy_buffer: 1MiB, filter: csv, ignore: old")
		shop := w.addShop("shop", ", acknowledge: processed")
		large := strings.Repeat("x", 1<<20)
		mustDrop(t, hub.dir, "a.csv", large)
		shop.awaitCopy("a.csv", large)
		for _, name := range []string{"b.csv", "old.csv", "c.txt"} {
			mustDrop(t, hub.dir, name, "123")
		}
		hub.awaitOutbox("a full buffer", func(s httpapi.Spool) bool {
			return s.Queued == 1 && s.Copy.BacklogBytes == 3 && s.Code == spool.CodeCopy
		})
		hub.awaitResponse("/metrics", `copy_backlog_files{.*} 1\n`, `copy_backlog_bytes{.*} 3\n`, `relay_problems{.*code="copy".*} 1\n`)
		hub.awaitResponse("/page/rows.json?list=spools&of="+hub.Status().NodeID, `"copy":{"path":"[^"]*/out","files":2,"backlog":1,"backlog_bytes":3`)
		found, err := hub.adminClient().Trace(t.Context(), "b.csv", false)
		if err != nil || !strings.Contains(fmt.Sprint(found), "backlog") {
			t.Errorf("trace: %+v, %v", found, err)
		}
		w.must(os.Remove(filepath.Join(shop.dir, "in", "a.csv")))
		shop.awaitCopy("b.csv", "123")

		out := filepath.Join(hub.dir, "out")
		w.must(os.Rename(out, out+".away"))
		hub.stop()
		hub.start()
		hub.awaitOutbox("a missing directory", func(s httpapi.Spool) bool {
			return s.Status == httpapi.StatusStuck && strings.Contains(s.Remedy, "mount")
		})
		w.must(os.Symlink(t.TempDir(), out)) // in the same place, its owner would have emptied it
		hub.awaitOutbox("an empty directory", func(s httpapi.Spool) bool { return strings.Contains(s.Reason, "has become empty") })
		w.must(errors.Join(os.Remove(out), os.Rename(out+".away", out)))
		w.awaitOK(hub)
	})
}
