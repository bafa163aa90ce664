package inbox

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

func numbered(c *Config) { c.Numbered = true }

// stageInOrder stages the named files as one ordered batch, with seqs from first. The file named
// corrupt gets the wrong content.
func stageInOrder(t *testing.T, in *Inbox, first uint64, corrupt string, names ...string) (all []spool.Staging) {
	t.Helper()
	for i, name := range names {
		a, text := arrival(testID(first+uint64(i)), name, "x"), "x"
		a.InOrder = true
		s, err := in.Begin(a)
		if err != nil {
			t.Fatal(err)
		}
		if name == corrupt {
			text = "y"
		}
		if _, err := s.Write([]byte(text)); err != nil {
			t.Fatal(err)
		}
		all = append(all, s)
	}
	return all
}

func mustWriteFile(t *testing.T, path string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestOrderedBatchEndsAtAWrongDigest(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir)
	results := in.PublishAll(stageInOrder(t, in, 1, "b", "a", "b", "c", "d"))
	wantErr(t, "b", results[1].Err, spool.ErrDigest)
	wantErr(t, "c", results[2].Err, spool.ErrBehind)
	wantErr(t, "d", results[3].Err, spool.ErrBehind)
	want(t, "inbox", files(t, dir), "a=x")
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})
}

func TestOrderedBatchEndsAtATakenName(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, func(c *Config) { c.OnConflict = ConflictReject })
	all := stageInOrder(t, in, 1, "", "a", "b", "c")
	mustWriteFile(t, filepath.Join(dir, "b"))
	results := in.PublishAll(all)
	wantErr(t, "b", results[1].Err, spool.ErrNameTaken)
	wantErr(t, "c", results[2].Err, spool.ErrBehind)
	want(t, "inbox", files(t, dir), "a=x b=old")
}

func TestNameConflictKeepsTheOrderOfABatch(t *testing.T) {
	dir := t.TempDir()
	var published []string
	in := mustInbox(t, dir, func(c *Config) {
		c.Published = func(ps []Publication) {
			for _, p := range ps {
				published = append(published, p.PublishedAs)
			}
		}
	})
	mustWriteFile(t, filepath.Join(dir, "b"))
	in.PublishAll(stageInOrder(t, in, 1, "", "a", "b", "c"))
	if err := in.Close(); err != nil {
		t.Fatal(err)
	}
	want(t, "order", published, []string{"a", "b~2", "c"})
}

func TestGroupNeverSplitsAChain(t *testing.T) {
	p := &publisher{waiting: make([]*staging, maxGroupFiles+3)}
	for i := range p.waiting {
		p.waiting[i] = &staging{}
	}
	p.waiting[maxGroupFiles].follows, p.waiting[maxGroupFiles+1].follows = p.waiting[maxGroupFiles-1], p.waiting[maxGroupFiles]
	want(t, "files in the group", len(p.dequeue()), maxGroupFiles+2)
}

func TestNumbersRiseAfterTheInboxWasEmptied(t *testing.T) {
	dir := t.TempDir()
	for run := range uint64(3) {
		in := mustInbox(t, dir, numbered)
		for i := range uint64(3) {
			n := 3*run + i + 1
			r := mustPut(t, in, testID(n), "a.json", "x")
			want(t, "name", r.PublishedAs, fmt.Sprintf("%012d.a.json", n))
			if err := os.Remove(filepath.Join(dir, r.PublishedAs)); err != nil {
				t.Fatal(err)
			}
		}
		want(t, "files that count as renamed", in.counts.renamed.Load(), 0)
		if err := in.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestNewLedgerContinuesAboveTheUnprocessedFiles(t *testing.T) {
	for _, path := range []string{
		"000000000041.a", ".relay/each/later/1800000000.1.1/000000000041.a", ".relay/each/try/1/abc/000000000041.a",
		".relay/each/dead/" + spool.ID{Epoch: 1, Seq: 2}.FileName("000000000041.a"),
	} {
		dir := t.TempDir()
		mustWriteFile(t, filepath.Join(dir, path))
		mustWriteFile(t, filepath.Join(dir, "000000000007.b"))
		want(t, path, mustPut(t, mustInbox(t, dir, numbered), testID(1), "c", "x").PublishedAs, "000000000042.c")
	}
}

func TestNumberedInboxSkipsANumberInUseAndRejectsALongName(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, numbered)
	mustWriteFile(t, filepath.Join(dir, "000000000001.a"))
	want(t, "name", mustPut(t, in, testID(1), "a", "x").PublishedAs, "000000000002.a")
	mustPut(t, in, testID(2), strings.Repeat("n", 242), "x")
	_, err := put(in, arrival(testID(3), strings.Repeat("n", 243), "x"), "x")
	wantErr(t, "243 bytes", err, spool.ErrName)
}

func TestFlagFileSaysWhetherTheInboxIsNumbered(t *testing.T) {
	dir := t.TempDir()
	for _, is := range []bool{false, true, true, false} {
		if err := mustInbox(t, dir, func(c *Config) { c.Numbered = is }).Close(); err != nil {
			t.Fatal(err)
		}
		_, err := os.Stat(filepath.Join(dir, relayDir, spool.NumberedFlag))
		want(t, "the flag file exists", err == nil, is)
	}
}

func TestRecoveryPublishesNothingBehindALostFile(t *testing.T) {
	item := func(seq uint64) *staging {
		return &staging{row: row{key: idKey(spool.ID{Spool: testSpool, Epoch: 100 - seq, Seq: seq}), inOrder: true}}
	}
	staged := []*staging{item(4), item(2), item(1)}
	restoreOrder(staged, []itemKey{item(3).row.key})
	var renamed []uint64
	for _, s := range staged {
		if s.mayBeRenamed() {
			s.step = stepRenamed
			renamed = append(renamed, s.row.key.id().Seq)
		}
	}
	want(t, "renamed", renamed, []int{1, 2})
}
