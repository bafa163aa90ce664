package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// outboxSetter returns a function that reloads the hub with one outbox for the cluster sales, or with none for "".
func outboxSetter(t *testing.T, n *Node, dir string) func(settings string) {
	file := filepath.Join(dir, "relay.yaml")
	base, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return func(settings string) {
		t.Helper()
		if settings != "" {
			settings = "uploaders: [ { " + settings + ", nexthop: [ { match: '', cluster: sales } ] } ]\n"
		}
		nodetest.MustWrite(t, file, string(base)+settings)
		if _, err := n.ReloadFile(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDirectoryWithAnotherUseIsNoClosedOutbox(t *testing.T) {
	t.Parallel()
	for source, settings := range map[string]string{"out": "copy: out", "next": "spool: next, after: { archive: out }"} {
		t.Run(source, func(t *testing.T) {
			simnet.Test(t, func(t *testing.T) {
				h := mustOpenRightsHub(t)
				if err := os.MkdirAll(filepath.Join(h.dir, source), 0o750); err != nil {
					t.Fatal(err)
				}
				setOutbox := outboxSetter(t, h.Node, h.dir)
				setOutbox("spool: out")
				setOutbox("")
				setOutbox(settings)
				nodetest.MustWrite(t, filepath.Join(h.dir, source, "kept"), "1")
				awaitFile(t, h.Node, filepath.Join(h.dir, "in", "kept"), "1")
				time.Sleep(2 * checkInterval)
				awaitClosedFiles(t, h.Node, 0)
				setOutbox("")
				awaitClosedFiles(t, h.Node, 0)
			})
		})
	}
}

func TestQueuedFilesStayReportedWhenTheirOutboxIsCopied(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		h := mustOpenRightsHub(t)
		setOutbox := outboxSetter(t, h.Node, h.dir)
		setOutbox("spool: out, name: paused")
		if _, err := h.admin.Pause(t.Context(), httpapi.PauseChange{Kind: httpapi.PauseOutbox, Name: "paused"}); err != nil {
			t.Fatal(err)
		}
		mustDrop(t, h.dir, "queued", "1")
		nodetest.Eventually(t, "the claim", func() (bool, string) { return h.outboxes.Statuses()[0].Stats.Claimed == 1, fmt.Sprint(h.Spools()) })

		setOutbox("copy: out")
		mustDrop(t, h.dir, "kept", "2")
		awaitFile(t, h.Node, filepath.Join(h.dir, "in", "kept"), "2")
		time.Sleep(2 * checkInterval)
		awaitClosedFiles(t, h.Node, 1)
		if remedy := h.outboxes.Statuses()[1].Issues[0].Remedy; !strings.Contains(remedy, "into a new directory") {
			t.Errorf("got the remedy %q", remedy)
		}

		if err := errors.Join(os.Mkdir(h.dir+"/rest", 0o750), os.Rename(h.dir+"/out/.relay", h.dir+"/rest/.relay")); err != nil {
			t.Fatal(err)
		}
		setOutbox("spool: rest")
		awaitFile(t, h.Node, filepath.Join(h.dir, "in", "queued"), "1")
		awaitClosedFiles(t, h.Node, 0)
	})
}

func TestQueuedFilesStayReportedWhenTheirOutboxBecomesAnInbox(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		h := mustOpenRightsHub(t)
		file := filepath.Join(h.dir, "relay.yaml")
		base, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		setOutbox := outboxSetter(t, h.Node, h.dir)
		setOutbox("spool: out, name: paused")
		if _, err := h.admin.Pause(t.Context(), httpapi.PauseChange{Kind: httpapi.PauseOutbox, Name: "paused"}); err != nil {
			t.Fatal(err)
		}
		mustDrop(t, h.dir, "queued", "1")
		nodetest.Eventually(t, "the claim", func() (bool, string) { return h.outboxes.Statuses()[0].Stats.Claimed == 1, fmt.Sprint(h.Spools()) })

		nodetest.MustWrite(t, file, fmt.Sprintf("%s  - { cluster: prices, spool: out, port: %d }\n", base, nodetest.FreePort(t)))
		if _, err := h.ReloadFile(t.Context()); err != nil {
			t.Fatal(err)
		}
		mustDrop(t, h.dir, "unread", "2")
		time.Sleep(2 * checkInterval)
		awaitClosedFiles(t, h.Node, 1)
		if remedy := h.outboxes.Statuses()[0].Issues[0].Remedy; !strings.Contains(remedy, "close the inbox") {
			t.Errorf("got the remedy %q", remedy)
		}

		setOutbox("")
		setOutbox("spool: out")
		awaitFile(t, h.Node, filepath.Join(h.dir, "in", "queued"), "1")
		awaitClosedFiles(t, h.Node, 0)
	})
}

func TestClosedOutboxBelowACopiedDirectory(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		outbox, settings string
		want             int
	}{
		"copied":  {"top/a/out", "subdirectories: true", 0},
		"flat":    {"top/a/out", "subdirectories: false", 1},
		"ignored": {"top/a/out", "subdirectories: true, ignore: '^a/?$'", 1},
		"hidden":  {"top/.a/out", "subdirectories: true", 1},
	} {
		t.Run(name, func(t *testing.T) {
			simnet.Test(t, func(t *testing.T) {
				h := mustOpenRightsHub(t)
				if err := os.MkdirAll(filepath.Join(h.dir, c.outbox), 0o750); err != nil {
					t.Fatal(err)
				}
				setOutbox := outboxSetter(t, h.Node, h.dir)
				setOutbox("spool: " + c.outbox)
				setOutbox("")
				nodetest.MustWrite(t, filepath.Join(h.dir, c.outbox, "late"), "1")
				setOutbox("copy: top, " + c.settings)
				if got := h.outboxes.Statuses(); len(got) != 1+c.want {
					t.Errorf("want %d closed outboxes, got %+v", c.want, got)
				}
			})
		})
	}
}

func TestUnsentFilesStayReportedWhenTheirOutboxBecomesAnArchive(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		h := mustOpenRightsHub(t)
		if err := os.Mkdir(h.dir+"/next", 0o750); err != nil {
			t.Fatal(err)
		}
		setOutbox := outboxSetter(t, h.Node, h.dir)
		setOutbox("spool: out")
		mustHoldFile(t, h, "unsent")
		setOutbox("spool: next, after: { archive: out }")
		awaitClosedFiles(t, h.Node, 1)
	})
}

// mustHoldFile writes a file to the directory out, and keeps its outbox from claiming it.
func mustHoldFile(t *testing.T, h *rightsHub, name string) {
	t.Helper()
	if _, err := h.outboxes.Router.Hold("test", ""); err != nil {
		t.Fatal(err)
	}
	mustDrop(t, h.dir, name, "1")
	nodetest.Eventually(t, "the held file", func() (bool, string) { return h.outboxes.Statuses()[0].Stats.Unclaimed == 1, fmt.Sprint(h.Spools()) })
}

func TestCopiedFormerDirectoryIsNotDrained(t *testing.T) {
	t.Parallel()
	for name, wasClosed := range map[string]bool{"orphaned": true, "draining": false} {
		t.Run(name, func(t *testing.T) {
			simnet.Test(t, func(t *testing.T) {
				h := mustOpenRightsHub(t)
				setOutbox := outboxSetter(t, h.Node, h.dir)
				setOutbox("spool: out, name: held")
				mustHoldFile(t, h, "kept")
				if err := errors.Join(os.Rename(h.dir+"/out", h.dir+"/old"), os.Mkdir(h.dir+"/out", 0o750)); err != nil {
					t.Fatal(err)
				}
				checkUntil(t, h.Node, "the former outbox", func() (bool, string) { return len(h.outboxes.Statuses()) == 2, fmt.Sprint(h.Spools()) })
				if wasClosed {
					setOutbox("")
				}

				setOutbox("copy: old, nexthop: [ { match: '', cluster: alarms } ] }, { spool: out")
				time.Sleep(4 * checkInterval)
				if _, err := os.Stat(h.dir + "/old/kept"); err != nil {
					t.Errorf("the copied directory has lost its file: %v", err)
				}
				awaitClosedFiles(t, h.Node, 0)
			})
		})
	}
}
