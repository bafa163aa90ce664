//go:build unix

package outbox

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// longNames do not fit into one directory entry together with an id.
var longNames = map[string]string{
	"name": strings.Repeat("注", 85),
	"path": strings.Repeat(strings.Repeat("%", 99)+"/", 8) + strings.Repeat("n", 100),
}

func TestLongNameSurvivesRestartMoveAndDeadLetter(t *testing.T) {
	t.Parallel()
	for kind, name := range longNames {
		t.Run(kind, func(t *testing.T) {
			d := newOutboxDir(t)
			d.mkdir(filepath.Dir(name))
			d.write(name, "text")
			archive := t.TempDir()
			open := func() *Outbox {
				return d.mustOpen(withSubdirectories, mode(intake.Rename), func(c *Config) { c.Archive = archive })
			}
			o := open()
			mustPickWith(t, o, 2, func(intake.File) intake.File { return routeTo(testQueue, "c@y") })
			mustClose(t, o)

			o = open()
			for _, it := range mustTake(t, o) {
				if it.queue.name == testQueue {
					mustSetAside(t, it.queue, Reason{Code: "test"}, it)
					continue
				}
				other := mustQueue(t, o, "c@z")
				mustFinishIn(t, other, mustMove(t, it.queue, other, it)...)
			}
			mustClose(t, o)

			o = open()
			dead := mustListDead(t, o)
			if len(dead) != 1 || dead[0].Name != name || dead[0].Reason.Code != "test" {
				t.Fatalf("dead letters: %+v", dead)
			}
			mustRetry(t, o, 1)
			items := mustTake(t, o)
			want(t, "names", itemNames(items), []string{name})
			mustFinish(t, o, items...)
			text, err := os.ReadFile(filepath.Join(archive, name))
			if err != nil || string(text) != "text" {
				t.Errorf("archive: %q, %v", text, err)
			}
			for _, queue := range []string{testQueue, "c@y", "c@z"} {
				want(t, queue, d.names(relayName, queuesName, queue), []string(nil))
			}
		})
	}
}

func TestUnpackRestoresLongNames(t *testing.T) {
	t.Parallel()
	for kind, name := range longNames {
		t.Run(kind, func(t *testing.T) {
			d := newOutboxDir(t)
			d.mkdir(filepath.Dir(name))
			d.write(name, "text")
			o := d.mustOpen(withSubdirectories, mode(intake.Rename))
			mustPick(t, o, 1)
			mustClose(t, o)
			if done, err := Unpack(t.Context(), Config{Dir: d.path}); err != nil || done.Files != 1 {
				t.Fatalf("%+v, %v", done, err)
			}
			if _, err := os.Stat(d.join(name)); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestArchiveNamesAreLegal(t *testing.T) {
	t.Parallel()
	it := Item{ID: spool.ID{Epoch: 1, Seq: firstSeq}, Name: strings.Repeat(strings.Repeat("d", 254)+"/", 4) + "name"}
	names := archiveNames(it)
	if len(names) < 2 {
		t.Fatalf("no alternative name: %q", names)
	}
	for _, name := range names {
		if err := spool.CheckPath(name); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
