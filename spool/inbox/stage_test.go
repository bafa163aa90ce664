package inbox

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

func mustBegin(t testing.TB, in *Inbox, a spool.Arrival) spool.Staging {
	t.Helper()
	s, err := in.Begin(a)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func mustFill(t testing.TB, s spool.Staging, text string) {
	t.Helper()
	if _, err := s.Write([]byte(text)); err != nil {
		t.Fatal(err)
	}
}

func resumeSmallFiles(c *Config) { c.seams.resumeFrom = 8 }

// keepHalf uploads text[:cut] as the first bytes of an item and keeps them for a resume.
func keepHalf(t testing.TB, in *Inbox, a spool.Arrival, text string, cut int) {
	t.Helper()
	s := mustBegin(t, in, a)
	mustFill(t, s, text[:cut])
	if err := s.Keep(); err != nil {
		t.Fatal(err)
	}
}

const longText = "a text that is long enough to be split and resumed later"

func TestResume(t *testing.T) {
	for _, restart := range []bool{false, true} {
		for _, key := range []string{testID(1), "their key"} {
			dir := t.TempDir()
			in := mustInbox(t, dir, resumeSmallFiles)
			a := arrival(key, "a", longText)
			keepHalf(t, in, a, longText, 20)
			if restart {
				mustClose(t, in)
				in = mustInbox(t, dir, resumeSmallFiles)
			}
			p, err := in.Progress(key)
			if err != nil || p.Offset != 20 {
				t.Fatalf("progress: %+v, %v", p, err)
			}
			_, err = in.Resume(a, 19)
			if off, ok := errors.AsType[*spool.OffsetError](err); !ok || off.Have != 20 {
				t.Errorf("wrong offset: %v", err)
			}
			s, err := in.Resume(a, 20)
			if err != nil {
				t.Fatal(err)
			}
			mustFill(t, s, longText[20:])
			if _, err := s.Publish(); err != nil {
				t.Fatal(err)
			}
			want(t, "files", files(t, dir), "a="+longText)
			_, err = in.Resume(a, 20)
			if _, ok := errors.AsType[*spool.DeliveredError](err); !ok {
				t.Errorf("resume of a published item: %v", err)
			}
		}
	}
}

func TestPartialsThatCannotBeResumed(t *testing.T) {
	other := arrival(testID(1), "a", strings.ToUpper(longText))
	offset := func(what string, err error, have int64) {
		t.Helper()
		if off, ok := errors.AsType[*spool.OffsetError](err); !ok || off.Have != have {
			t.Errorf("%s: %v, want OffsetError %d", what, err, have)
		}
	}
	t.Run("nothing kept", func(t *testing.T) {
		in := mustInbox(t, t.TempDir(), resumeSmallFiles)
		_, err := in.Resume(other, 5)
		offset("resume", err, 0)
	})
	t.Run("other digest", func(t *testing.T) {
		in := mustInbox(t, t.TempDir(), resumeSmallFiles)
		keepHalf(t, in, arrival(testID(1), "a", longText), longText, 20)
		_, err := in.Resume(other, 20)
		offset("resume", err, 0)
		s, err := in.Resume(other, 0)
		if err != nil {
			t.Fatal(err)
		}
		wantErr(t, "drop", s.Drop(), nil)
	})
	t.Run("other digest after a restart", func(t *testing.T) {
		dir := t.TempDir()
		in := mustInbox(t, dir, resumeSmallFiles)
		keepHalf(t, in, arrival(testID(1), "a", longText), longText, 20)
		mustClose(t, in)
		in = mustInbox(t, dir, resumeSmallFiles)
		s, err := in.Resume(other, 20)
		if err != nil {
			t.Fatal(err)
		}
		mustFill(t, s, strings.ToUpper(longText)[20:])
		_, err = s.Publish()
		offset("publish", err, 0) // not ErrDigest: the kept bytes may be the cause
		_, err = in.Progress(testID(1))
		wantErr(t, "progress", err, spool.ErrUnknown)
	})
	t.Run("smaller after a restart", func(t *testing.T) {
		dir := t.TempDir()
		in := mustInbox(t, dir, resumeSmallFiles)
		keepHalf(t, in, arrival(testID(1), "a", longText), longText, 20)
		mustClose(t, in)
		in = mustInbox(t, dir, resumeSmallFiles)
		_, err := in.Resume(arrival(testID(1), "a", longText[:19]), 20)
		offset("resume", err, 0)
	})
	t.Run("no digest after a restart", func(t *testing.T) {
		dir := t.TempDir()
		in := mustInbox(t, dir, resumeSmallFiles)
		a := arrival(testID(1), "a", longText)
		keepHalf(t, in, a, longText, 20)
		mustClose(t, in)
		in = mustInbox(t, dir, resumeSmallFiles)
		a.Digest = nil
		_, err := in.Resume(a, 20)
		offset("resume", err, 0)
	})
	t.Run("too small", func(t *testing.T) {
		in := mustInbox(t, t.TempDir(), resumeSmallFiles)
		keepHalf(t, in, arrival(testID(1), "a", longText), longText, 7)
		_, err := in.Progress(testID(1))
		wantErr(t, "progress", err, spool.ErrUnknown)
	})
	t.Run("plain", func(t *testing.T) {
		dir := t.TempDir()
		in := mustInbox(t, dir, resumeSmallFiles)
		keepHalf(t, in, arrival("", "a", longText), longText, 20)
		want(t, "stage", relayEntries(t, dir, stageDir), []string{})
	})
	t.Run("begin discards", func(t *testing.T) {
		dir := t.TempDir()
		in := mustInbox(t, dir, resumeSmallFiles)
		keepHalf(t, in, arrival(testID(1), "a", longText), longText, 20)
		mustPut(t, in, testID(1), "b", "new")
		want(t, "files", files(t, dir), "b=new")
		want(t, "partials", in.Stats().Partials, 0)
	})
}

func TestShortBodyIsKept(t *testing.T) {
	in := mustInbox(t, t.TempDir(), resumeSmallFiles)
	s := mustBegin(t, in, arrival(testID(1), "a", longText))
	mustFill(t, s, longText[:20])
	_, err := s.Publish()
	wantErr(t, "publish", err, spool.ErrShort)
	p, err := in.Progress(testID(1))
	want(t, "progress", fmt.Sprint(p.Offset, p.Size, err), fmt.Sprint(20, len(longText), nil))
}

func TestResumedFileThatIsLongerOrShorterThanKept(t *testing.T) {
	for _, size := range []int64{19, 25} {
		dir := t.TempDir()
		in := mustInbox(t, dir, resumeSmallFiles)
		a := arrival(testID(1), "a", longText)
		keepHalf(t, in, a, longText, 20)
		if err := os.Truncate(filepath.Join(dir, relayDir, stageDir, testID(1)), size); err != nil {
			t.Fatal(err)
		}
		s, err := in.Resume(a, 20)
		if size < 20 {
			if off, ok := errors.AsType[*spool.OffsetError](err); !ok || off.Have != 0 {
				t.Errorf("truncated file: got %v, want OffsetError at 0", err)
			}
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		mustFill(t, s, longText[20:])
		_, err = s.Publish()
		wantErr(t, "publish", err, nil)
		want(t, "files", files(t, dir), "a="+longText)
	}
}

func TestAbandonedPartialsAreRemovedAfterAWeek(t *testing.T) {
	dir := t.TempDir()
	now := time.Now()
	clock := func(c *Config) { resumeSmallFiles(c); c.seams.now = func() time.Time { return now } }
	in := mustInbox(t, dir, clock)
	a := arrival(testID(1), "a", longText)
	a.MTime = time.Unix(1, 0) // the source's mtime must not count as the age of the upload
	keepHalf(t, in, a, longText, 20)
	mustClose(t, in)
	now = now.Add(partAge - time.Hour)
	in = mustInbox(t, dir, clock)
	want(t, "partials before", in.Stats().Partials, 1)
	mustClose(t, in)
	now = now.Add(2 * time.Hour)
	in = mustInbox(t, dir, clock)
	want(t, "partials after", fmt.Sprint(in.Stats().Partials, relayEntries(t, dir, stageDir)), "0 []")
}

func TestFileModeIgnoresTheUmask(t *testing.T) {
	skipOnWindows(t, "modes")
	dir := t.TempDir()
	in := mustInbox(t, dir, func(c *Config) { c.FileMode = 0o604 })
	mustPut(t, in, testID(1), "a", "text")
	fi, err := os.Stat(filepath.Join(dir, "a"))
	if err != nil {
		t.Fatal(err)
	}
	want(t, "mode", fmt.Sprintf("%o", fi.Mode()), "604")
}

func TestHopsAreStoredInTheTag(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir)
	a := arrival(testID(1), "a", "text")
	a.Hops = "node-1, node-2"
	if _, err := put(in, a, "text"); err != nil {
		t.Fatal(err)
	}
	f, err := in.dirs.root.Open("a")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	if got := f.Tag(); got != a.Hops && got != "" { // "" without extended attributes
		t.Errorf("hops: %q", got)
	}
}

// An upload that uses direct I/O is interrupted in the middle of a page, and also ends with a
// partial page. The mix of direct and cached writes must produce the right content.
func TestDirectWriteResumesInTheMiddleOfAPage(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, func(c *Config) { c.seams.directFrom = 1 << 20 })
	content := make([]byte, 21<<20+11)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	digest := spool.Digest(sha256.Sum256(content))
	a := spool.Arrival{Key: testID(1), Name: "a", Size: int64(len(content)), Digest: &digest}
	const cut = 9<<20 + 3
	s := mustBegin(t, in, a)
	for _, p := range [][]byte{content[:2<<20], content[2<<20 : 8<<20], content[8<<20 : cut]} {
		if _, err := s.Write(p); err != nil {
			t.Fatal(err)
		}
	}
	wantErr(t, "keep", s.Keep(), nil)
	s, err := in.Resume(a, cut)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range [][]byte{content[cut : 10<<20], content[10<<20 : 14<<20], content[14<<20:]} {
		if _, err := s.Write(p); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.Publish(); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(filepath.Join(dir, "a")); !bytes.Equal(got, content) {
		t.Errorf("the published content differs; read error: %v", err)
	}
}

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
