//go:build shares && linux

package sharetest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestSourceSendsUserFilesAndLeavesSystemEntries(t *testing.T) {
	t.Parallel()
	movedAndCopied(t, allKinds, func(t *testing.T, v *volume, n *node) {
		stays := files{"#recycle/withdrawn.pdf": "1", "@eaDir/a.jpg": "2", "$RECYCLE.BIN/old.pdf": "3", "Thumbs.db": "4", "May/~$order.xlsx": "5"}
		sent := files{"order.pdf": "6", "empty": "", "May/Größe 1.bin": strings.Repeat("7", 300<<10)}
		put(t, v.stored, stays)
		put(t, v.stored, sent)
		n.awaitDelivered(sent)
		n.awaitOutbox("the count of system entries", func(s httpapi.Spool) bool {
			return len(s.LeftOut) == 1 && s.LeftOut[0].Entries == len(stays)
		})
		if n.copies {
			maps.Copy(stays, sent)
		}
		awaitFiles(t, v.stored, stays)
	})
}

func TestChangedFileIsCopiedAgain(t *testing.T) {
	t.Parallel()
	onEach(t, []kind{smb, nfs4}, func(t *testing.T, v *volume) {
		n := startNode(t, options{source: v.dir, copies: true})
		put(t, v.stored, files{"run.csv": "1"})
		n.awaitDelivered(files{"run.csv": "1"})
		put(t, v.stored, files{"run.csv": "2"})
		n.awaitDelivered(files{"run.csv": "2"})
	})
}

func TestArchiveOverwritesNothing(t *testing.T) {
	t.Parallel()
	onEach(t, allKinds, func(t *testing.T, v *volume) {
		put(t, v.stored, files{"out/a.csv": "new", "sent/a.csv": "old"})
		n := startNode(t, options{source: v.dir + "/out", sourceSettings: "after: {archive: " + v.dir + "/sent}"})
		n.awaitDelivered(files{"a.csv": "new"})
		await(t, "both files in the archive", func() (bool, string) {
			got, err := readFiles(v.stored + "/sent")
			hasBoth := slices.Equal(slices.Sorted(maps.Values(got)), []string{"new", "old"})
			return hasBoth && got["a.csv"] == "old", fmt.Sprint(got, err)
		})
	})
}

func TestDoneFileReleasesOnlyItsFile(t *testing.T) {
	t.Parallel()
	onEach(t, []kind{smbNoInodes, nfs4}, func(t *testing.T, v *volume) {
		put(t, v.stored, files{"a.csv": "1", "a.csv.done": "", "unfinished.csv": "2"})
		n := startNode(t, options{source: v.dir, sourceSettings: "ready: done-file"})
		awaitFiles(t, n.inbox, files{"a.csv": "1"})
		awaitFiles(t, v.stored, files{"unfinished.csv": "2"})
	})
}
