package systemtest

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// Version 0.4.0 cannot parse a tag with a sender's name, so a downgrade loses the version of the files in an inbox.
func TestReleasedOlderFileReplacesANewerOneOnlyAfterADowngrade(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	released := thirdRelease.binary(t)
	for name, c := range map[string]struct{ before, after, want string }{
		"upgrade":   {released, "", "tuesday"},
		"downgrade": {"", released, "monday"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			in, out := w.inbox("in", "c", "on_conflict: replace"), w.outbox("out", "c")
			up, down := w.node("up", out), w.node("down", in)
			send := func(content string, age time.Duration) {
				partial, mtime := filepath.Join(out.dir, ".new"), time.Now().Add(-age)
				w.writeFile(partial, content)
				if err := errors.Join(os.Chtimes(partial, mtime, mtime), os.Rename(partial, filepath.Join(out.dir, "prices"))); err != nil {
					t.Fatal(err)
				}
			}
			published := func() string { return mustRead(t, filepath.Join(in.dir, "prices")) }
			down.bin = c.before
			down.startReady()
			up.startReady()
			send("tuesday", time.Hour)
			out.awaitEmpty(waitLimit)
			down.stop()
			down.bin = c.after
			down.startReady()
			send("monday", 24*time.Hour)
			nodetest.Within(t, waitLimit, "the older file to be published or rejected", func() (bool, string) {
				return published() == "monday" || len(out.dead()) > 0, up.tail()
			})
			if got := published(); got != c.want {
				t.Errorf("the inbox has %s, want %s", got, c.want)
			}
		})
	}
}
