//go:build shares && linux

package sharetest

import (
	"fmt"
	"os"
	"strings"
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

func TestInboxThatIgnoresCaseReplacesOnlyTheSameSpelling(t *testing.T) {
	t.Parallel()
	onEach(t, []kind{vfat, exfat, casefold}, func(t *testing.T, v *volume) {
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

func TestCasefoldTreeRejectsOnlyOtherSpellings(t *testing.T) {
	t.Parallel()
	n := startNode(t, options{inbox: newVolume(t, casefold).dir, inboxSettings: "tree: true"})
	first := files{"May/11:05?.csv": "1", "caf\u00e9": "1", "Stra\u00dfe": "1"}
	put(t, n.source, first)
	n.awaitDelivered(first)
	twins := files{"may/11:05?.csv": "2", "cafe\u0301": "2", "Strasse": "2"}
	put(t, n.source, twins)
	n.awaitOutbox("the dead letters", func(s httpapi.Spool) bool { return s.Dead == len(twins) })
	awaitFiles(t, n.inbox, first)
}

func TestInboxOnBtrfs(t *testing.T) {
	t.Parallel()
	n := startNode(t, options{inbox: newVolume(t, btrfs).dir})
	put(t, n.source, files{"a.csv": "1", "May/b.csv": "2"})
	n.awaitDelivered(files{"a.csv": "1", "May/b.csv": "2"})
	put(t, n.source, files{"a.csv": "3"})
	n.awaitDelivered(files{"a.csv": "1", "a~2.csv": "3", "May/b.csv": "2"})
}

func TestSubvolumeInAnInboxStopsOnlyItsOwnFiles(t *testing.T) {
	t.Parallel()
	v := newVolume(t, btrfs)
	child := v.dir + "/child"
	must(t, execute("btrfs", "subvolume", "create", child))
	must(t, os.Chown(child, alice, alice))
	n := startNode(t, options{inbox: v.dir})
	blocked := files{}
	for i := range 30 {
		blocked[fmt.Sprintf("child/%d.csv", i)] = "1"
	}
	put(t, n.source, blocked)
	await(t, "the remedy", func() (bool, string) {
		alarms := asJSON(n.alarms())
		return strings.Contains(alarms, "child") && strings.Contains(alarms, "an inbox of its own"), alarms
	})
	put(t, n.source, files{"other/a.csv": "2"})
	awaitFiles(t, n.inbox, files{"other/a.csv": "2"})
}

func TestEachResultsOverwriteNothing(t *testing.T) {
	t.Parallel()
	onEach(t, allKinds, func(t *testing.T, v *volume) {
		inbox := newDir(t, "/srv")
		put(t, v.stored, files{"a-00": "old"})
		put(t, inbox, files{"a.csv": "12", "May/b.csv": "3"})
		start(t, asAlice(t, "bucket-relay", "each", inbox, "--subdirectories", "--results", v.dir, "--", "split", "-d", "-b", "1", "{}", "{result}-"))
		awaitFiles(t, v.stored, files{"a-00": "old", "a~2/a-00": "1", "a~2/a-01": "2", "May/b-00": "3"})
		awaitFiles(t, inbox, nil)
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
