package systemtest

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func TestIgnoredFilesKeepTheOutboxStatusOK(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	out := w.outbox("out", "c", "subdirectories: true", "settle: 50ms", "ignore: '@eaDir/'")
	out.nexthop = `'ext == ".jpg" ? nil : "c"'`
	in := w.inbox("in", "c", "subdirectories: true")
	for _, path := range []string{"lost+found/1", "scans/@eaDir/thumb", "photo.jpg", "batch.tmp/a.csv", "b.csv"} {
		out.put(path)
	}
	n := w.node("both", out, in)
	n.startReady()
	awaitFiles(t, []string{"b.csv"}, in)
	awaitWaitingFor(t, n, "returns no cluster")
	awaitWaitingFor(t, n, "temporary name")
	if s := outboxOf(n); s.Status != httpapi.StatusOK || len(s.Rejected) > 0 {
		t.Errorf("outbox: %+v", s)
	}
	mustRename(t, filepath.Join(out.dir, "batch.tmp"), filepath.Join(out.dir, "batch"))
	nodetest.Within(t, waitLimit, "the renamed directory and nothing else", func() (bool, string) {
		names := inboxNames(t, in)
		slices.Sort(names)
		return slices.Equal(names, []string{"b.csv", "batch"}), fmt.Sprint(names)
	})
}

func TestWithoutWatchFilesLeaveOnlyOnSchedule(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	out, in := w.outbox("out", "c", "ready: rename", "watch: false", `cron_time: "@every 1000h"`), w.inbox("in", "c")
	out.put("before")
	n := w.node("both", out, in)
	n.startReady()
	awaitScheduled := func(files int) {
		t.Helper()
		nodetest.Within(t, waitLimit, fmt.Sprintf("%d files wait for the schedule", files), func() (bool, string) {
			s := outboxOf(n)
			return s.Status == httpapi.StatusOK && s.Queued == files && len(s.Waiting) == 1 && s.Waiting[0].Files == files &&
				strings.Contains(s.Waiting[0].Reason, "cron_time"), fmt.Sprintf("%+v", s)
		})
	}
	awaitScheduled(1)
	out.options = append(out.options, "max_conn: 2")
	n.writeConfig()
	runClient(t, n, "reload")
	awaitScheduled(1)
	out.put("after")
	awaitScheduled(2)
	out.options[2] = `cron_time: "* * * * * *"`
	n.writeConfig()
	runClient(t, n, "reload")
	awaitFiles(t, []string{"after", "before"}, in)
}
