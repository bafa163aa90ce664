package inbox

import (
	"crypto/sha256"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// testSource is a copied directory, or an outbox if it has no directory.
type testSource struct {
	node, directory string
	outbox          byte
}

var (
	north = testSource{"north", "photos", 1}
	south = testSource{"south", "photos", 2}
)

func asTree(c *Config) { c.Tree = true }

// arrival returns a version of the file "a". A higher seq is a later version.
func (from testSource) arrival(seq uint64, text string) spool.Arrival {
	seq += spool.FirstTimedSeq
	a := arrival(spool.ID{Spool: spool.SpoolID{from.outbox}, Epoch: 7, Seq: seq}.String(), "a", text)
	a.MTime = time.Unix(1e9, 0)
	a.Position = spool.Position{Run: 1, Seq: seq}
	a.From = from.node
	a.Sender.Proof = spool.ProofMember
	a.Source = from.directory
	return a
}

func (from testSource) mustSend(t *testing.T, in *Inbox, seq uint64, text string) spool.Receipt {
	t.Helper()
	r, err := put(in, from.arrival(seq, text), text)
	wantErr(t, "send "+text, err, nil)
	return r
}

// onEachFileSystem runs a test with tags in extended attributes, and with tags in the ledger.
func onEachFileSystem(t *testing.T, test func(t *testing.T, open func(*Config))) {
	t.Run("native", func(t *testing.T) { test(t, func(*Config) {}) })
	if !onWindows {
		t.Run("without extended attributes", func(t *testing.T) {
			ntfs := disktest.NewNTFS(disk.Open)
			test(t, func(c *Config) { c.OpenDir = ntfs.Open })
		})
	}
}

// mustEdit changes the content of a file, and preserves its size and its time.
func mustEdit(t *testing.T, path string) {
	t.Helper()
	st, err := os.Stat(path)
	wantErr(t, "stat", err, nil)
	mustWrite(t, path, strings.Repeat("x", int(st.Size())))
	wantErr(t, "set the time", os.Chtimes(path, st.ModTime(), st.ModTime()), nil)
}

func TestTreeOverwritesOnlyTheEarlierVersionOfTheSameSource(t *testing.T) {
	t.Parallel()
	onEachFileSystem(t, func(t *testing.T, open func(*Config)) {
		const replaced, kept = "a=new", "a=new a~2=old"
		for what, c := range map[string]struct {
			from testSource
			want string
		}{
			"the same directory": {north, replaced},
			"a replaced node":    {testSource{"north", "photos", 9}, replaced},
			"a moved directory":  {testSource{"north", "moved", 1}, replaced},
			"another machine":    {south, kept},
			"another directory":  {testSource{"north", "drafts", 9}, kept},
			"a moved file":       {testSource{"north", "", 9}, "a=old a~2=new"},
		} {
			dir := t.TempDir()
			in := mustInbox(t, dir, asTree, open)
			north.mustSend(t, in, 1, "old")
			r := c.from.mustSend(t, in, 2, "new")
			want(t, what, files(t, dir), c.want)
			want(t, what+": the receipt names the other file", r.Beside == "a~2", c.want == kept)
			want(t, what+": a warning", len(in.Warnings()) == 1, c.want == kept)
			_, err := in.Begin(c.from.arrival(2, "new"))
			repeated, _ := errors.AsType[*spool.DeliveredError](err)
			want(t, what+": the repeated receipt", repeated.Receipt.Beside, r.Beside)
		}
	})
}

func TestTreeKeepsWhatItHasNotDelivered(t *testing.T) {
	t.Parallel()
	onEachFileSystem(t, func(t *testing.T, open func(*Config)) {
		dir := t.TempDir()
		in := mustInbox(t, dir, asTree, open)
		mustWrite(t, filepath.Join(dir, "a"), "mine")
		north.mustSend(t, in, 1, "one")
		want(t, "a file of the user", files(t, dir), "a=one a~2=mine")
		mustEdit(t, filepath.Join(dir, "a"))
		north.mustSend(t, in, 3, "three")
		want(t, "an edited version", files(t, dir), "a=three a~2=mine a~3=xxx")
		want(t, "a late version is harmless", north.mustSend(t, in, 2, "two").Harmless, true)

		other := north.arrival(4, "other")
		other.Name = "b"
		_, err := put(in, other, "other")
		wantErr(t, "send b", err, nil)
		wantErr(t, "rename", os.Rename(filepath.Join(dir, "b"), filepath.Join(dir, "a")), nil)
		north.mustSend(t, in, 5, "five")
		want(t, "a renamed file", files(t, dir), "a=five a~2=mine a~3=xxx a~4=other")

		south.mustSend(t, in, 1, "five")
		south.mustSend(t, in, 2, "six")
		want(t, "the same content from another source", files(t, dir), "a=six a~2=mine a~3=xxx a~4=other a~5=five")
	})
}

func TestReplaceOverwritesAnyFileOfATree(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := mustInbox(t, dir, asTree, func(c *Config) { c.OnConflict = ConflictReplace })
	north.mustSend(t, in, 1, "old")
	south.mustSend(t, in, 2, "new")
	want(t, "the files", files(t, dir), "a=new")
}

func TestTreeReplacesTheUnchangedVersionsOfAnEarlierRelease(t *testing.T) {
	t.Parallel()
	for isEdited, wanted := range map[bool]string{false: "a=new", true: "a=new a~2=edited"} {
		dir := t.TempDir()
		in := mustInbox(t, dir, asTree, func(c *Config) { c.OnConflict = ConflictReplace })
		testSource{"north", "", north.outbox}.mustSend(t, in, 1, "old") // its tag has no fingerprint
		mustClose(t, in)
		if isEdited {
			mustWrite(t, filepath.Join(dir, "a"), "edited")
		}
		a := north.arrival(2, "new")
		a.Source, a.Confirmed = "", &spool.Tally{} // as from a sender of version 0.12.0
		_, err := put(mustInbox(t, dir, asTree), a, "new")
		wantErr(t, "send", err, nil)
		want(t, "the files", files(t, dir), wanted)
	}
}

// mustCompare returns the result of a takeover or a verification for the file "a".
func (from testSource) mustCompare(t *testing.T, in *Inbox, isVerification bool, text string) spool.Match {
	t.Helper()
	matches, err := in.TakeOver(spool.Takeover{
		Outbox:         spool.SpoolID{from.outbox},
		Files:          []spool.Candidate{{Name: "a", Size: int64(len(text)), SHA256: sha256.Sum256([]byte(text)), Seq: 1}},
		IsVerification: isVerification,
		Origin:         spool.Arrival{From: from.node, Source: from.directory, Sender: spool.Sender{Proof: spool.ProofMember}},
	})
	wantErr(t, "compare", err, nil)
	return matches.Files[0]
}

func TestFileThatWasTakenOverIsReplaced(t *testing.T) {
	t.Parallel()
	onEachFileSystem(t, func(t *testing.T, open func(*Config)) {
		dir := t.TempDir()
		mustWrite(t, filepath.Join(dir, "a"), "old")
		in := mustInbox(t, dir, asTree, open)
		want(t, "the takeover", north.mustCompare(t, in, false, "old"), spool.MatchSame)
		north.mustSend(t, in, 1, "new")
		want(t, "the files", files(t, dir), "a=new")
	})
}

func TestVerificationFindsAFileThatWasSetAside(t *testing.T) {
	t.Parallel()
	for _, other := range []testSource{south, {"north", "drafts", 9}} {
		in := mustInbox(t, t.TempDir(), asTree)
		north.mustSend(t, in, 1, "old")
		other.mustSend(t, in, 2, "new")
		want(t, "beside "+other.directory, north.mustCompare(t, in, true, "old"), spool.MatchRenamed)
	}
}

func TestPlainInboxHasTheCurrentVersionOfEachSource(t *testing.T) {
	t.Parallel()
	onEachFileSystem(t, func(t *testing.T, open func(*Config)) {
		dir := t.TempDir()
		in := mustInbox(t, dir, open)
		north.mustSend(t, in, 1, "north1")
		north.mustSend(t, in, 2, "north2")
		want(t, "a new version", files(t, dir), "a=north2")
		want(t, "another source yields", south.mustSend(t, in, 1, "south1").Beside, "a~2")
		south.mustSend(t, in, 3, "south3")
		south.mustSend(t, in, 2, "south2")
		want(t, "its versions", files(t, dir), "a=north2 a~2=south3")
		testSource{"north", "", north.outbox}.mustSend(t, in, 3, "moved")
		want(t, "a moved file", files(t, dir), "a=north2 a~2=south3 a~3=moved")
		mustEdit(t, filepath.Join(dir, "a"))
		north.mustSend(t, in, 4, "north4")
		want(t, "an edited version", files(t, dir), "a=north4 a~2=south3 a~3=moved a~4=xxxxxx")
		testSource{spool.UnknownSender, "photos", north.outbox}.mustSend(t, in, 5, "forged")
		want(t, "a sender without credentials", files(t, dir), "a=north4 a~2=south3 a~3=moved a~4=xxxxxx a~5=forged")
	})
}

func TestPlainInboxKeepsTheVersionsOfAnEarlierRelease(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := mustInbox(t, dir)
	for seq, text := range []string{"one", "two"} {
		a := north.arrival(uint64(seq), text)
		a.Source, a.Confirmed = "", &spool.Tally{} // as from a sender of version 0.12.0
		_, err := put(in, a, text)
		wantErr(t, "send", err, nil)
	}
	want(t, "a repair is due", north.mustCompare(t, in, true, "two"), spool.MatchDiffers)
	north.mustSend(t, in, 3, "three")
	want(t, "the files", files(t, dir), "a=three a~2=two a~3=one")
}

func TestUpdateLeavesAnotherSpellingAlone(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := mustInbox(t, dir, func(c *Config) { c.OpenDir = disktest.NewNTFS(disk.Open).Open })
	twin := north.arrival(1, "twin")
	twin.Name = "A"
	_, err := put(in, twin, "twin")
	wantErr(t, "send", err, nil)
	north.mustSend(t, in, 2, "old")
	north.mustSend(t, in, 3, "new")
	want(t, "the files", files(t, dir), "A=twin a~2=new")
}

func TestInboxForAConsumerGetsEveryVersion(t *testing.T) {
	t.Parallel()
	for what, change := range map[string]func(*Config){
		"suffix":    func(c *Config) { c.OnConflict = ConflictSuffix },
		"numbered":  func(c *Config) { c.Numbered = true },
		"processed": func(c *Config) { c.AcknowledgeProcessed = true },
	} {
		dir := t.TempDir()
		if what == "processed" && CheckTags(dir) != nil {
			continue
		}
		in := mustInbox(t, dir, change)
		north.mustSend(t, in, 1, "old")
		north.mustSend(t, in, 2, "new")
		want(t, what, len(strings.Fields(files(t, dir))), 2)
	}
}
