package inbox

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

func bySender(c *Config) { c.BySender = true }

func putFrom(in *Inbox, from, key, name string) (spool.Receipt, error) {
	a := arrival(key, name, from)
	a.From = from
	return put(in, a, from)
}

func mustPutFrom(t *testing.T, in *Inbox, from, key, name, wantAs string) {
	t.Helper()
	if r, err := putFrom(in, from, key, name); err != nil || r.Name != name || r.PublishedAs != wantAs {
		t.Errorf("%s from %s: %+v, %v; want it published as %s", name, from, r, err, wantAs)
	}
}

func TestConflictsStayWithinTheDirectoryOfASender(t *testing.T) {
	for policy, second := range map[Conflict]string{ConflictSuffix: "a/sales~2.csv", ConflictReplace: "a/sales.csv", ConflictReject: ""} {
		t.Run(string(policy), func(t *testing.T) {
			in := mustInbox(t, t.TempDir(), bySender, func(c *Config) { c.OnConflict = policy })
			mustPutFrom(t, in, "a", testID(1), "sales.csv", "a/sales.csv")
			mustPutFrom(t, in, "b", testID(2), "sales.csv", "b/sales.csv")
			mustPutFrom(t, in, "", testID(3), "sales.csv", "_unknown/sales.csv")
			want(t, "renamed files", in.counts.renamed.Load() == 0, true)
			if second != "" {
				mustPutFrom(t, in, "a", testID(4), "sales.csv", second)
				return
			}
			_, err := putFrom(in, "a", testID(4), "sales.csv")
			wantErr(t, "the second file", err, spool.ErrNameTaken)
		})
	}
}

func TestSenderCannotLeaveItsDirectory(t *testing.T) {
	flat := mustInbox(t, t.TempDir(), bySender)
	_, err := putFrom(flat, "a", "", "b/x")
	wantErr(t, "a path without Subdirectories", err, spool.ErrName)

	dir := t.TempDir()
	in := mustInbox(t, dir, bySender, func(c *Config) { c.Subdirectories = true })
	mustPutFrom(t, in, "a", "", "b/x", "a/b/x")
	for _, c := range [][2]string{{"a", "../b/x"}, {"a", "/b/x"}, {"a/b", "x"}, {"..", "x"}, {".relay", "x"}, {"a", strings.Repeat("d/", spool.MaxDepth) + "x"}} {
		_, err := putFrom(in, c[0], "", c[1])
		wantErr(t, c[1]+" from "+c[0], err, spool.ErrName)
	}
	mustWrite(t, filepath.Join(dir, "c"), "a file")
	mustPutFrom(t, in, "c", "", "x", "c~2/x")
}

func TestRetryIsRecognizedAfterBySenderHasChanged(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, bySender)
	mustPutFrom(t, in, "a", testID(1), "x", "a/x")
	mustClose(t, in)
	a := arrival(testID(1), "x", "a")
	_, err := mustInbox(t, dir).Begin(a)
	want(t, "the retry", err.Error(), (&spool.DeliveredError{Receipt: spool.Receipt{ID: testID(1), PublishedAs: "a/x"}}).Error())
}

// Recovery has only the stored row when it must choose another name.
func TestStoredRowKeepsTheDirectoryOfItsSender(t *testing.T) {
	in := mustInbox(t, t.TempDir(), bySender)
	mustPutFrom(t, in, "a", testID(1), "x", "a/x")
	k := mustKey(t, testID(2))
	r, err := decodeRow(k, row{key: k, name: "x", publishedAs: "a/x"}.encode())
	wantErr(t, "decode", err, nil)
	names := newRenamer(in)
	names.checkFirst = true // as in renumber
	s := &staging{row: r}
	wantErr(t, "choose", names.choose(s), nil)
	want(t, "the new name", s.row.publishedAs, "a/x~2")
}
