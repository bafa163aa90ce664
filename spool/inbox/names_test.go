package inbox

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

func TestReplaceKeepsTheNewerFileOfAnOutbox(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs extended attributes")
	}
	old := time.Unix(1_700_000_000, 0)
	other := spool.ID{Spool: spool.SpoolID{9}, Epoch: 1, Seq: 3}.String()
	for what, c := range map[string]struct {
		first, second string // keys
		times         [2]time.Time
		err           error
		stays         string
	}{
		"the older arrives last":     {testID(1), testID(2), [2]time.Time{old.Add(1), old}, spool.ErrNewer, "first"},
		"the newer arrives last":     {testID(2), testID(1), [2]time.Time{old, old.Add(1)}, nil, "second"},
		"claimed earlier, same time": {testID(2), testID(1), [2]time.Time{old, old}, spool.ErrNewer, "first"},
		"claimed later, same time":   {testID(1), testID(2), [2]time.Time{old, old}, nil, "second"},
		"of another outbox":          {testID(1), other, [2]time.Time{old.Add(1), old}, nil, "second"},
		"without an id":              {testID(1), "", [2]time.Time{old.Add(1), old}, nil, "second"},
	} {
		for _, together := range []bool{false, true} {
			dir := t.TempDir()
			replace := func(cfg *Config) { cfg.OnConflict = ConflictReplace }
			in := mustInbox(t, dir, replace)
			a, b := arrival(c.first, "a", "first"), arrival(c.second, "a", "second")
			a.MTime, b.MTime, a.Hops = c.times[0], c.times[1], "n1, n2"
			var err error
			if together {
				err = publishBoth(t, in, a, b)
			} else {
				if _, err := put(in, a, "first"); err != nil {
					t.Fatal(err)
				}
				now := time.Now()
				if err := os.Chtimes(filepath.Join(dir, "a"), now, now); err != nil { // a consumer may change the time
					t.Fatal(err)
				}
				mustClose(t, in)
				in = mustInbox(t, dir, replace)
				_, err = put(in, b, "second")
			}
			wantErr(t, what, err, c.err)
			if err != nil && !errors.Is(err, spool.ErrNameTaken) {
				t.Errorf("%s: %v", what, err)
			}
			want(t, what, files(t, dir), "a="+c.stays)
			want(t, "stage", relayEntries(t, dir, stageDir), []string{})
		}
	}
}

// publishBoth publishes two items in one group and returns the error of the second.
func publishBoth(t *testing.T, in *Inbox, a, b spool.Arrival) error {
	t.Helper()
	all := make([]spool.Staging, 2)
	for i, text := range []string{"first", "second"} {
		s, err := in.Begin([]spool.Arrival{a, b}[i])
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Write([]byte(text)); err != nil {
			t.Fatal(err)
		}
		all[i] = s
	}
	done := in.PublishAll(all)
	if done[0].Err != nil {
		t.Fatal(done[0].Err)
	}
	return done[1].Err
}

// A consumer that sorts by number gets the versions of a file in order, even if an earlier version
// is already in the inbox.
func TestFilesWithTheSameNameAreNumberedInOrder(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir)
	mustPut(t, in, testID(1), "a", "0")
	var all []spool.Staging
	for i, text := range []string{"1", "2", "3"} {
		s := mustBegin(t, in, arrival(testID(uint64(i+2)), "a", text))
		mustFill(t, s, text)
		all = append(all, s)
	}
	for _, r := range in.PublishAll(all) {
		wantErr(t, "publish", r.Err, nil)
	}
	want(t, "files", files(t, dir), "a=0 a~2=1 a~3=2 a~4=3")
}

func TestHopsAreReadFromATagWithAnOrigin(t *testing.T) {
	for _, tag := range []string{"n1, n2", "n1, n2\n" + testID(1) + " 5"} {
		want(t, tag, spool.HopsOf(tag), "n1, n2")
	}
}
