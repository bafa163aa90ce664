//go:build unix

package node

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

func (r *twoRelays) loadForStart() (config.Config, error) {
	return config.LoadForStart(r.path("relay.yaml"), func(string) string { return "" }, config.Overrides{})
}

// startsWithout starts the node, and checks that only one directory of the relay "a" is stuck until it is repaired.
func (r *twoRelays) startsWithout(name, reason string, repair func() error) {
	r.t.Helper()
	cfg, err := r.loadForStart()
	r.must(err)
	r.Node = mustOpen(r.t, cfg)
	r.reports(name, httpapi.StatusStuck, reason, "")
	r.relays("b", "1")
	r.reloadFails(1)
	r.must(repair())
	r.reloadFails(0)
	r.relays("a", "2")
}

func TestBadDirectoryStopsOnlyItselfAtTheStart(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, linkTo, reason string }{
		{"a-out", "static.yaml", "is not a directory"},
		{"a-in", "static.yaml", "is not a directory"},
		{"a-out", "b-in", "endless loop"},
		{"a-in", "b-in", "already used"},
		{"a-out", "data", "already used as data_dir"},
		{"a-out", ".", "would be sent"},
		{"a-out", "b-out/.relay", "reserved"},
	} {
		t.Run(c.name+" to "+c.linkTo, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				r := newTwoRelays(t)
				path := r.path(c.name)
				r.must(errors.Join(r.Close(), os.Rename(path, path+".away"), os.Symlink(c.linkTo, path)))
				r.startsWithout(c.name, c.reason, func() error { return errors.Join(os.Remove(path), os.Rename(path+".away", path)) })
			})
		})
	}
}

func TestLockedDirectoryStopsOnlyItselfAtTheStart(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newTwoRelays(t)
		r.must(r.Close())
		out, err := outbox.Open(t.Context(), outbox.Config{Dir: r.path("a-out")})
		r.must(err)
		r.startsWithout("a-out", "in use", out.Close)

		r = newTwoRelays(t)
		r.must(r.Close())
		in, err := inbox.Open(t.Context(), inbox.Config{Dir: r.path("a-in")})
		r.must(err)
		r.startsWithout("a-in", "in use", in.Close)
	})
}

func TestNewNodeStartsUnlessAllDirectoriesAreMissing(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newTwoRelays(t)
		remove := func(names ...string) {
			r.must(r.Close())
			for _, name := range names {
				r.must(os.RemoveAll(r.path(name)))
			}
		}
		remove("data", "a-out")
		r.startsWithout("a-out", "does not exist", func() error { return os.Mkdir(r.path("a-out"), 0o750) })
		remove("data", "a-out", "a-in", "b-out", "b-in")
		if _, err := r.loadForStart(); err == nil {
			t.Error("a new node starts without any directory")
		}
	})
}

func TestMistakesInTheFileAreNotToleratedAsFaults(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newTwoRelays(t)
		cfg, err := r.loadForStart()
		r.must(err)
		text, err := os.ReadFile(cfg.File)
		r.must(err)
		for path, failsTheStart := range map[string]bool{"b-in": true, ".": true, "b-out/.relay": true, "typo": false} {
			nodetest.MustWrite(t, cfg.File, strings.Replace(string(text), "spool: a-out", "spool: "+path, 1))
			if _, err := cfg.Again(); err == nil {
				t.Errorf("a reload accepts the outbox %s", path)
			}
			if _, err := r.loadForStart(); (err != nil) != failsTheStart {
				t.Errorf("start with the outbox %s: %v", path, err)
			}
		}
	})
}

func TestFormerOutboxWaitsForAFaultyArchive(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newTwoRelays(t)
		text, readErr := os.ReadFile(r.path("relay.yaml"))
		id, idErr := outbox.ReadSpoolID(r.path("a-out"))
		r.must(errors.Join(readErr, idErr, r.Close(), os.Rename(r.path("a-out"), r.path("old")), os.Mkdir(r.path("a-out"), 0o750), os.Symlink("b-in", r.path("sent"))))
		nodetest.MustWrite(t, r.path("relay.yaml"), strings.Replace(string(text), "name: a-out,", "name: a-out, ready: rename, after: { archive: sent },", 1))
		nodetest.MustWrite(t, r.path("old/left"), "left")
		type record struct {
			Spool string `json:"spool"`
			ID    string `json:"id"`
		}
		formers, err := datadir.OpenIndex[record](r.path("data/"+datadir.FormersFile), "outboxes")
		r.must(err)
		r.must(formers.Replace(map[string]record{r.path("old"): {r.path("a-out"), id.String()}}))
		cfg, err := r.loadForStart()
		r.must(err)
		r.Node = mustOpen(t, cfg)
		r.outboxes.Check()
		if spools := fmt.Sprintf("%+v", r.outboxes.Flusher.Backlogs()); !strings.Contains(spools, "the former outbox is not open") {
			t.Fatalf("the former outbox archives into an inbox: %s", spools)
		}
		r.must(errors.Join(os.Remove(r.path("sent")), os.Mkdir(r.path("sent"), 0o750)))
		r.outboxes.Check()
		awaitFile(t, r.Node, r.path("sent/left"), "left")
	})
}
