//go:build unix

package each

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func TestStartRetriesAtOnceWithoutUsingUpAttempts(t *testing.T) {
	w := newFixture(t, "exit 1")
	w.cfg.Tries, w.cfg.seams.backoff = 20, backoffFor
	dir := fmt.Sprintf("%s/.relay/each/later/%s", w.in, backoffDirAfter(24*time.Hour, 19, 19))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	nodetest.MustWrite(t, dir+"/a", "a")
	var want []string
	for range 3 {
		want = append(want, "a again")
		w.runUntil(want...)
	}
	if last := w.results[2]; last.Attempt != 20 || last.NextS < (23*time.Hour).Seconds() {
		t.Errorf("the restarts have changed the schedule: %+v", last)
	}
	w.cfg.Command[2] = "true"
	w.runUntil(append(want, "a done")...)
	wantFiles(t, "journal", w.journalFiles())
}

func TestRetryStatusSeparatesTheLastLine(t *testing.T) {
	w := newFixture(t, "echo first >&2; echo secret >&2; exit 75")
	w.cfg.seams.backoff, w.cfg.Service = backoffFor, Service{LogCommand: "show log", RestartCommand: "restart it"}
	w.put("a")
	w.start()
	nodetest.Eventually(t, "the failure", func() (bool, string) {
		c, err := (&Watch{Inbox: w.in}).Count()
		r := c.Retries
		hasCommands := r.LogCommand == "show log" && strings.Contains(r.Remedy, "`restart it`")
		return r.LastLine == "secret" && r.Reason == "exit code 75" && hasCommands, fmt.Sprint(r, err)
	})
}

func TestReadOnlyFileSystemSuggestsAllowOnlyForAService(t *testing.T) {
	w := newFixture(t, "echo 'mkdir: Read-only file system' >&2; echo failed >&2; exit 65")
	w.put("a")
	w.runUntil("a set-aside")
	w.cfg.Service.LogCommand = "show log"
	w.put("b")
	w.runUntil("a set-aside", "b set-aside")
	if strings.Contains(w.results[0].Why, "--allow") || !strings.Contains(w.results[1].Why, "--allow") {
		t.Errorf("got %+v", w.results)
	}
}
