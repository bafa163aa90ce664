package inbox

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sort"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

// mustInbox opens an inbox in dir and closes it with the test.
func mustInbox(t testing.TB, dir string, change ...func(*Config)) *Inbox {
	t.Helper()
	in, err := openTestInbox(dir, change...)
	if err != nil {
		t.Fatalf("open inbox: %v", err)
	}
	t.Cleanup(func() {
		if err := in.Close(); err != nil {
			t.Errorf("close inbox: %v", err)
		}
	})
	return in
}

func openTestInbox(dir string, change ...func(*Config)) (*Inbox, error) {
	cfg := Config{Dir: dir, ReserveBytes: -1}
	for _, f := range change {
		f(&cfg)
	}
	return Open(context.Background(), cfg)
}

var testSpool = spool.SpoolID{0xab, 1, 2, 3, 4, 5, 0x46, 7, 0x88, 9, 10, 11, 12, 13, 14, 15}

func testID(seq uint64) string { return spool.ID{Spool: testSpool, Epoch: 7, Seq: seq}.String() }

// arrival returns the Arrival that an uploader would send for a file with this content.
func arrival(key, name, text string) spool.Arrival {
	d := spool.Digest(sha256.Sum256([]byte(text)))
	return spool.Arrival{Key: key, Name: name, Size: int64(len(text)), Digest: &d}
}

// put uploads one item in a single Write.
func put(in *Inbox, a spool.Arrival, text string) (spool.Receipt, error) {
	s, err := in.Begin(a)
	if err != nil {
		return spool.Receipt{}, err
	}
	if _, err := s.Write([]byte(text)); err != nil {
		return spool.Receipt{}, errors.Join(err, s.Drop())
	}
	return s.Publish()
}

func mustPut(t testing.TB, in *Inbox, key, name, text string) spool.Receipt {
	t.Helper()
	r, err := put(in, arrival(key, name, text), text)
	if err != nil {
		t.Fatalf("put %s: %v", name, err)
	}
	return r
}

// files lists what a consumer of the inbox sees, as name=content, sorted.
func files(t testing.TB, dir string) string {
	t.Helper()
	des, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, de := range des {
		if de.Name() == relayDir {
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, de.Name()))
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, fmt.Sprintf("%s=%s", de.Name(), shorten(text)))
	}
	sort.Strings(out)
	return strings.Join(out, " ")
}

func shorten(text []byte) string {
	if len(text) <= 64 {
		return string(text)
	}
	return fmt.Sprintf("%d:%x", len(text), sha256.Sum256(text))
}

// relayEntries lists the names in a subdirectory of .relay.
func relayEntries(t testing.TB, dir, sub string) []string {
	t.Helper()
	des, err := os.ReadDir(filepath.Join(dir, relayDir, sub))
	if err != nil {
		t.Fatal(err)
	}
	names := []string{}
	for _, de := range des {
		names = append(names, de.Name())
	}
	return names
}

func want(t testing.TB, what string, got, want any) {
	t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func wantErr(t testing.TB, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: got error %v, want %v", what, got, want)
	}
}

const onWindows = runtime.GOOS == "windows"

// skipOnWindows skips a test that needs something that Windows lacks.
func skipOnWindows(t *testing.T, lacks string) {
	t.Helper()
	if onWindows {
		t.Skip("Windows has no " + lacks)
	}
}

func TestPublishedFileHasNameBytesTimeAndMode(t *testing.T) {
	quoted, resolution := `with space 'and' "quotes".txt`, time.Nanosecond
	if onWindows {
		quoted, resolution = "with space and 'quotes'.txt", 100*time.Nanosecond
	}
	for _, name := range []string{"a.json", quoted, "ünïcödé – 文件", "noext", strings.Repeat("n", spool.MaxNameBytes)} {
		for _, text := range []string{"", "x", "some text\x00with a NUL\n"} {
			dir := t.TempDir()
			in := mustInbox(t, dir, func(c *Config) { c.FileMode = 0o666 })
			a := arrival(testID(1), name, text)
			a.MTime = time.Date(1999, 12, 31, 23, 59, 58, 123456789, time.UTC)
			r, err := put(in, a, text)
			if err != nil {
				t.Fatalf("%q: %v", name, err)
			}
			want(t, "receipt", r, spool.Receipt{ID: testID(1), Name: name, PublishedAs: name, Size: int64(len(text)), SHA256: *a.Digest})
			want(t, "files", files(t, dir), name+"="+text)
			fi, err := os.Stat(filepath.Join(dir, name))
			if err != nil {
				t.Fatal(err)
			}
			want(t, "mtime", fi.ModTime().UTC(), a.MTime.Truncate(resolution))
			want(t, "mode", fi.Mode(), fs.FileMode(0o666))
			want(t, "stage", relayEntries(t, dir, stageDir), []string{})
		}
	}
}

func TestDuplicateGetsTheFirstReceipt(t *testing.T) {
	dir := t.TempDir()
	mustWrite(t, filepath.Join(dir, "a"), "other")
	in := mustInbox(t, dir)
	first := mustPut(t, in, testID(0x2f), "a", "text")
	want(t, "published as", first.PublishedAs, "a~2")
	first.Duplicate = true
	checkDuplicate := func(in *Inbox) {
		t.Helper()
		_, err := put(in, arrival(testID(0x2f), "a", "text"), "text")
		d, ok := errors.AsType[*spool.DeliveredError](err)
		if !ok {
			t.Fatalf("got %v, want DeliveredError", err)
		}
		want(t, "receipt", d.Receipt, first)
		p, err := in.Progress(testID(0x2f))
		if err != nil || p.Receipt == nil {
			t.Fatalf("progress: %+v, %v", p, err)
		}
		want(t, "receipt", *p.Receipt, first)
	}
	checkDuplicate(in)
	mustPut(t, in, testID(3), "b", "moves the row to DELIVERED")
	checkDuplicate(in)
	if err := os.Remove(filepath.Join(dir, "a~2")); err != nil { // the consumer removes the file
		t.Fatal(err)
	}
	mustClose(t, in)
	checkDuplicate(mustInbox(t, dir))
	want(t, "files", files(t, dir), "a=other b=moves the row to DELIVERED")
}

func TestInvalidUploadsAreRejected(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, func(c *Config) { c.MaxFileBytes = 10; c.OnConflict = ConflictReject })
	mustPut(t, in, testID(1), "taken", "text")
	mustPut(t, in, "theirs", "foreign", "text")
	wrong := spool.Digest{1}
	for _, c := range []struct {
		what string
		a    spool.Arrival
		text string
		want error
	}{
		{"dot dot", arrival(testID(9), "..", "x"), "x", spool.ErrName},
		{"slash", arrival(testID(9), "../x", "x"), "x", spool.ErrName},
		{"relay dir", arrival(testID(9), ".relay", "x"), "x", spool.ErrName},
		{"newline", arrival(testID(9), "a\nb", "x"), "x", spool.ErrName},
		{"bidi", arrival(testID(9), "a\u202eb", "x"), "x", spool.ErrName},
		{"long", arrival(testID(9), strings.Repeat("n", 256), "x"), "x", spool.ErrName},
		{"key with control character", arrival("a\x01", "x", "x"), "x", spool.ErrIdempotencyKey},
		{"key too long", arrival(strings.Repeat("k", 129), "x", "x"), "x", spool.ErrIdempotencyKey},
		{"announced too large", arrival(testID(9), "x", "12345678901"), "", spool.ErrTooLarge},
		{"too large, not announced", spool.Arrival{Key: testID(9), Name: "x", Size: -1}, "12345678901", spool.ErrTooLarge},
		{"more than announced", spool.Arrival{Key: testID(9), Name: "x", Size: 3}, "1234", spool.ErrTooLarge},
		{"less than announced", spool.Arrival{Key: testID(9), Name: "x", Size: 3}, "12", spool.ErrShort},
		{"other digest than announced", spool.Arrival{Key: testID(9), Name: "x", Size: 3, Digest: &wrong}, "123", spool.ErrDigest},
		{"name taken", arrival(testID(9), "taken", "x"), "x", spool.ErrNameTaken},
		{"known id, other digest", spool.Arrival{Key: testID(1), Name: "taken", Size: 4, Digest: &wrong}, "", spool.ErrDigestConflict},
		{"known id, other name", arrival(testID(1), "other", "text"), "", spool.ErrDigestConflict},
		{"known id, other size", spool.Arrival{Key: testID(1), Name: "taken", Size: 5}, "", spool.ErrDigestConflict},
		{"known foreign key, other name", arrival("theirs", "other", "text"), "", spool.ErrDigestConflict},
	} {
		_, err := put(in, c.a, c.text)
		wantErr(t, c.what, err, c.want)
		want(t, c.what+": stage", relayEntries(t, dir, stageDir), []string{})
	}
	want(t, "files", files(t, dir), "foreign=text taken=text")
	want(t, "uploads in flight", in.Stats().InFlight, 0)
	mustPut(t, in, testID(9), "x", "now right")
}

func TestConcurrentUploadWithTheSameIdempotencyKeyIsRejected(t *testing.T) {
	in := mustInbox(t, t.TempDir())
	a := arrival(testID(1), "a", "text")
	s, err := in.Begin(a)
	if err != nil {
		t.Fatal(err)
	}
	_, err = in.Begin(a)
	wantErr(t, "second begin", err, spool.ErrInFlight)
	_, err = in.Progress(a.Key)
	wantErr(t, "progress", err, spool.ErrInFlight)
	if err := s.Drop(); err != nil {
		t.Fatal(err)
	}
	_, err = s.Publish()
	wantErr(t, "publish after drop", err, spool.ErrClosed)
	_, err = in.Progress(a.Key)
	wantErr(t, "progress after drop", err, spool.ErrUnknown)
	mustPut(t, in, a.Key, "a", "text")
}

func TestUploadsWithoutAnIdempotencyKeyAreNotDeduplicated(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir)
	for range 3 {
		r := mustPut(t, in, "", "a.txt", "text")
		if !strings.HasPrefix(r.ID, plainPrefix) {
			t.Errorf("id %q", r.ID)
		}
	}
	if got := strings.Count(files(t, dir), "=text"); got != 3 {
		t.Errorf("files: %s", files(t, dir))
	}
	mustClose(t, in)
	in = mustInbox(t, dir)
	rows, err := in.ledger.Load().prepared()
	if err != nil {
		t.Fatal(err)
	}
	want(t, "rows of plain arrivals", len(rows), 0)
}

func TestForeignKeyExpiresAfterADay(t *testing.T) {
	dir := t.TempDir()
	now := time.Date(2026, 7, 1, 12, 0, 0, 0, time.UTC)
	in := mustInbox(t, dir, func(c *Config) { c.seams.now = func() time.Time { return now } })
	const key = "their key/1"
	r := mustPut(t, in, key, "a", "text")
	want(t, "id", r.ID, key)
	mustPut(t, in, testID(1), "b", "writes S9")
	if page, err := os.ReadFile("../../deploy/manual/reference/http.md"); err != nil || !strings.Contains(string(page), fmt.Sprintf("for %v hours", foreignKeyAge.Hours())) {
		t.Errorf("the manual does not state how long an idempotency key is remembered: %v", err)
	}
	now = now.Add(foreignKeyAge - time.Second)
	_, err := put(in, arrival(key, "a", "text"), "text")
	if _, ok := errors.AsType[*spool.DeliveredError](err); !ok {
		t.Errorf("within a day: %v", err)
	}
	now = now.Add(time.Second)
	_, err = in.Progress(key)
	wantErr(t, "after a day", err, spool.ErrUnknown)
	want(t, "published as", mustPut(t, in, key, "a", "text").PublishedAs[:2], "a~")
	// Expiring the first upload must not delete the row of the second.
	mustPut(t, in, testID(2), "c", "writes S9")
	p, err := in.Progress(key)
	if err != nil || p.Receipt == nil {
		t.Errorf("second time: %+v, %v", p, err)
	}
}

func TestConflictPolicies(t *testing.T) {
	for _, c := range []struct {
		policy Conflict
		name   string
		as     string
		err    error
		files  string
	}{
		{ConflictSuffix, "a.tar.gz", "a~2.tar.gz", nil, "a.tar.gz=old a~2.tar.gz=new"},
		{ConflictSuffix, "a", "a~2", nil, "a=old a~2=new"},
		{ConflictReject, "a", "", spool.ErrNameTaken, "a=old"},
		{ConflictReplace, "a", "a", nil, "a=new"},
	} {
		dir := t.TempDir()
		in := mustInbox(t, dir, func(cfg *Config) { cfg.OnConflict = c.policy })
		mustWrite(t, filepath.Join(dir, c.name), "old")
		r, err := put(in, arrival(testID(0x1f), c.name, "new"), "new")
		wantErr(t, string(c.policy), err, c.err)
		want(t, "published as", r.PublishedAs, c.as)
		want(t, "files", files(t, dir), c.files)
	}
}

func TestReplaceNeverReplacesADirectory(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, func(cfg *Config) { cfg.OnConflict = ConflictReplace })
	s, err := in.Begin(arrival(testID(1), "d", "x"))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(dir, "d"), 0o700); err != nil {
		t.Fatal(err)
	}
	_, err = s.Write([]byte("x"))
	wantErr(t, "write", err, nil)
	_, err = s.Publish()
	wantErr(t, "directory created during the upload", err, spool.ErrNameTaken)
	_, err = put(in, arrival(testID(1), "d", "x"), "x")
	wantErr(t, "directory existed before the upload", err, spool.ErrNameTaken)
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})
}

func TestSymbolicLinkInTheInboxIsNotFollowed(t *testing.T) {
	for _, policy := range []Conflict{ConflictSuffix, ConflictReplace} {
		dir, outside := t.TempDir(), filepath.Join(t.TempDir(), "secret")
		mustWrite(t, outside, "old")
		if err := os.Symlink(outside, filepath.Join(dir, "a")); err != nil {
			t.Skip(err)
		}
		in := mustInbox(t, dir, func(cfg *Config) { cfg.OnConflict = policy })
		mustPut(t, in, testID(1), "a", "new")
		text, err := os.ReadFile(outside)
		if err != nil || string(text) != "old" {
			t.Errorf("%s: outside is %q, %v", policy, text, err)
		}
	}
}

func TestNameConflictGetsTheNextNumber(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir)
	other := spool.ID{Spool: spool.SpoolID{9}, Epoch: 1, Seq: 1}.String()
	third := spool.ID{Spool: spool.SpoolID{8}, Epoch: 1, Seq: 1}.String()
	mustPut(t, in, testID(1), "a.x", "one")
	want(t, "second", mustPut(t, in, other, "a.x", "two").PublishedAs, "a~2.x")
	want(t, "third", mustPut(t, in, third, "a.x", "three").PublishedAs, "a~3.x")
	for n := 4; n <= 20; n++ { // files of another program
		mustWrite(t, filepath.Join(dir, fmt.Sprintf("a~%d.x", n)), "")
	}
	want(t, "after many numbered names", mustPut(t, in, testID(2), "a.x", "last").PublishedAs, "a~21.x")
}

func TestClosedInbox(t *testing.T) {
	in := mustInbox(t, t.TempDir())
	s, err := in.Begin(arrival(testID(1), "a", "x"))
	if err != nil {
		t.Fatal(err)
	}
	mustClose(t, in)
	mustClose(t, in)
	_, err = in.Begin(arrival(testID(2), "b", "x"))
	wantErr(t, "begin", err, spool.ErrClosed)
	_, err = in.Resume(arrival(testID(2), "b", "x"), 0)
	wantErr(t, "resume", err, spool.ErrClosed)
	_, err = in.Progress(testID(2))
	wantErr(t, "progress", err, spool.ErrClosed)
	_, err = s.Write([]byte("x"))
	wantErr(t, "write", err, spool.ErrClosed)
	_, err = s.Publish()
	wantErr(t, "publish", err, spool.ErrClosed)
	in.Settle(testSpool, []spool.Watermark{{Epoch: 1, Seq: 1}})
	in.Stats()
}

func TestSecondProcessIsLockedOut(t *testing.T) {
	dir := t.TempDir()
	mustInbox(t, dir)
	_, err := openTestInbox(dir)
	wantErr(t, "open", err, spool.ErrLocked)
}

func TestUnsafeDirectories(t *testing.T) {
	for what, damage := range map[string]func(dir string) error{
		".relay is a link": func(dir string) error { return os.Symlink(t.TempDir(), filepath.Join(dir, relayDir)) },
		"stage is a link": func(dir string) error {
			return errors.Join(os.Mkdir(filepath.Join(dir, relayDir), 0o700), os.Symlink(t.TempDir(), filepath.Join(dir, relayDir, stageDir)))
		},
		".relay is a file": func(dir string) error { return os.WriteFile(filepath.Join(dir, relayDir), nil, 0o600) },
		"world-writable": func(dir string) error {
			return errors.Join(os.Mkdir(filepath.Join(dir, relayDir), 0o700), os.Chmod(filepath.Join(dir, relayDir), 0o777))
		},
	} {
		t.Run(what, func(t *testing.T) {
			if what != ".relay is a file" {
				skipOnWindows(t, "modes, and no symbolic links for ordinary users")
			}
			dir := t.TempDir()
			if err := damage(dir); err != nil {
				t.Skip(err)
			}
			_, err := openTestInbox(dir)
			wantErr(t, what, err, spool.ErrUnsafe)
		})
	}
}

func TestBadInboxConfig(t *testing.T) {
	for what, change := range map[string]func(*Config){
		"no directory":      func(c *Config) { c.Dir = "" },
		"policy":            func(c *Config) { c.OnConflict = "whatever" },
		"group":             func(c *Config) { c.Group = "no such group here" },
		"missing directory": func(c *Config) { c.Dir = filepath.Join(c.Dir, "missing") },
	} {
		if in, err := openTestInbox(t.TempDir(), change); err == nil {
			mustClose(t, in)
			t.Errorf("%s: opened", what)
		}
	}
}

func mustWrite(t testing.TB, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func mustClose(t testing.TB, in *Inbox) {
	t.Helper()
	if err := in.Close(); err != nil {
		t.Fatalf("close: %v", err)
	}
}
