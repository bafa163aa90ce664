package node

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/history/trace"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A paused outbox still claims new files, and every status reports the pause.
func TestPauseSurvivesARestart(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
		n, err := environmentOf(t).Open(t.Context(), cfg, "test", nil)
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range []httpapi.PauseChange{{Kind: "outbox", Name: "in"}, {Kind: "queue", Name: "c2"}, {Kind: "collector", Name: "c"}} {
			if _, err := clientOf(t, n).Pause(t.Context(), p); !errors.Is(err, httpapi.ErrNotFound) {
				t.Errorf("%+v: %v", p, err)
			}
		}
		_, err = clientOf(t, n).Pause(t.Context(), httpapi.PauseChange{Kind: httpapi.PauseOutbox, Name: "out", By: "ops", Why: "new disk"})
		if err := errors.Join(err, n.Close()); err != nil {
			t.Fatal(err)
		}
		n = mustOpen(t, cfg)
		nodetest.MustWrite(t, filepath.Join(dir, "out", "a"), "1")
		nodetest.Eventually(t, "the file waits in its queue", func() (bool, string) {
			list, err := clientOf(t, n).Queues(t.Context())
			q := append(list.Queues, httpapi.Queue{})[0]
			return err == nil && q.Files == 1 && q.Status == httpapi.StatusWaiting && q.Reason == "paused by ops: new disk" && strings.Contains(q.Remedy, "resume outbox out"), q.Reason
		})
		if s, st := n.Spools().Spools[0], n.Status(); s.Reason != "paused by ops: new disk" || s.Targets[0].State != httpapi.TargetPaused || len(st.Pauses) != 1 || st.Status != httpapi.StatusWaiting {
			t.Errorf("spool %+v, status %+v", s, st)
		}
		if _, err := os.Stat(filepath.Join(dir, "in", "a")); err == nil {
			t.Error("the file was sent despite the pause")
		}
		if err := clientOf(t, n).Resume(t.Context(), httpapi.PauseOutbox, "out"); err != nil {
			t.Fatal(err)
		}
		awaitFile(t, n, filepath.Join(dir, "in", "a"), "1")
		if err := clientOf(t, n).Resume(t.Context(), httpapi.PauseOutbox, "out"); !errors.Is(err, httpapi.ErrNotFound) || len(n.Status().Pauses) > 0 {
			t.Errorf("second resume: %v", err)
		}
	})
}

func TestRenamedOutboxKeepsItsPause(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
		other := cfg.Uploaders[0]
		other.Spool, other.Name = filepath.Join(dir, "other"), "other"
		if err := os.Mkdir(other.Spool, 0o750); err != nil {
			t.Fatal(err)
		}
		cfg.Uploaders = []config.Uploader{cfg.Uploaders[0], other}
		n := mustOpen(t, cfg)
		if _, err := clientOf(t, n).Pause(t.Context(), httpapi.PauseChange{Kind: httpapi.PauseOutbox, Name: "out"}); err != nil {
			t.Fatal(err)
		}
		next := cfg
		next.Uploaders = slices.Clone(cfg.Uploaders)
		next.Uploaders[0].Name, next.Uploaders[1].Name = "other", "out"
		if _, err := n.apply(next); err != nil {
			t.Fatal(err)
		}
		for _, s := range n.Spools().Spools[:2] {
			if paused := s.Targets[0].State == httpapi.TargetPaused; paused != (s.Path == filepath.Join(dir, "out")) {
				t.Errorf("%s at %s: paused %v", s.Name, s.Path, paused)
			}
		}
		if err := clientOf(t, n).Resume(t.Context(), httpapi.PauseOutbox, "other"); err != nil {
			t.Error(err)
		}
	})
}

func TestPauseExpires(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		n := mustOpen(t, relayConfig(t, dir, "[ { match: '', cluster: c } ]"))
		const pause = 20 * time.Second
		for kind, name := range map[string]string{httpapi.PauseCollector: "c1", httpapi.PauseQueue: "c@c1"} {
			if _, err := clientOf(t, n).Pause(t.Context(), httpapi.PauseChange{Kind: kind, Name: name, For: pause.String()}); err != nil {
				t.Fatal(err)
			}
		}
		nodetest.MustWrite(t, filepath.Join(dir, "out", "a"), "1")
		time.Sleep(pause - time.Millisecond)
		if trace.FileExists(disk.Open, filepath.Join(dir, "in"), "a") {
			t.Error("the file was sent during the pause")
		}
		expired := time.Now()
		awaitFile(t, n, filepath.Join(dir, "in", "a"), "1")
		if took := time.Since(expired); took > 100*time.Millisecond {
			t.Errorf("sent %s after the pause", took)
		}
		nodetest.Eventually(t, "the expired pauses are removed", func() (bool, string) {
			raw, err := os.ReadFile(filepath.Join(dir, "data", datadir.PausesFile))
			return err == nil && !strings.Contains(string(raw), "c1"), string(raw)
		})
	})
}
