//go:build shares && linux

package sharetest

import (
	"fmt"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestFATInboxRejectsNamesThatItCannotStore(t *testing.T) {
	t.Parallel()
	onEach(t, disks, func(t *testing.T, v *volume) {
		n := startNode(t, options{inbox: v.dir})
		invalid := files{"dot.": "1", "why?/a.csv": "1"}
		for minute := range 40 {
			invalid[fmt.Sprintf("11:%02d.csv", minute)] = "1"
		}
		put(t, n.source, invalid)
		put(t, n.source, files{"twin.csv": "2"})
		awaitFiles(t, n.inbox, files{"twin.csv": "2"})
		put(t, n.source, files{"TWIN.csv": "3"})
		n.awaitOutbox("the dead letters", func(s httpapi.Spool) bool { return s.Dead == len(invalid) })
		awaitFiles(t, n.inbox, files{"twin.csv": "2", "TWIN~2.csv": "3"})
		list, err := n.api.Dead(t.Context())
		must(t, err)
		for _, dead := range list.Dead {
			if dead.Code != "bad-name" {
				t.Fatalf("want the code bad-name, got %s", asJSON(dead))
			}
		}
	})
}

func TestFATInboxReplacesOnlyTheSameSpelling(t *testing.T) {
	t.Parallel()
	onEach(t, disks, func(t *testing.T, v *volume) {
		n := startNode(t, options{inbox: v.dir, inboxSettings: "on_conflict: replace"})
		for _, version := range []files{{"prices.csv": "1"}, {"prices.csv": "2"}} {
			put(t, n.source, version)
			n.awaitDelivered(version)
		}
		put(t, n.source, files{"PRICES.csv": "3"})
		n.awaitOutbox("a dead letter", func(s httpapi.Spool) bool { return s.Dead == 1 })
		awaitFiles(t, n.inbox, files{"prices.csv": "2"})
	})
}

func TestEachOutOverwritesNothing(t *testing.T) {
	t.Parallel()
	onEach(t, allKinds, func(t *testing.T, v *volume) {
		inbox := newDir(t, "/srv")
		put(t, v.stored, files{"a.csv": "old"})
		put(t, inbox, files{"a.csv": "new", "May/b.csv": "2"})
		start(t, asAlice(t, "bucket-relay", "each", inbox, "--subdirectories", "--out", v.dir, "--", "cat"))
		awaitFiles(t, v.stored, files{"a.csv": "old", "a~2.csv": "new", "May/b.csv": "2"})
		awaitFiles(t, inbox, nil)
	})
}
