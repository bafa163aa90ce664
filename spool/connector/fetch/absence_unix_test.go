//go:build unix

package fetch

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// runWithout runs twice while the listings lack the names with a prefix.
func (w *world) runWithout(prefix string) {
	w.t.Helper()
	w.omits = func(name string) bool { return strings.HasPrefix(name, prefix) }
	w.mustOnce()
	w.mustOnce()
	w.omits = nil
}

func (w *world) mustSkipExisting() {
	w.t.Helper()
	_, err := SkipExisting(w.t.Context(), w.cfg)
	w.must(err)
}

func TestFilesAreRememberedWhileTheirDirectoryIsAway(t *testing.T) {
	for name, c := range map[string]struct {
		isSkipped, etags bool
		away             string
		absence          time.Duration
		again            int
	}{
		"empty listing":         {away: "", absence: maxAbsence - time.Hour},
		"empty bucket":          {away: "", etags: true},
		"one directory of many": {away: "small/"},
		"part of a directory":   {away: "large/1"},
		"a single file":         {away: "large/29", again: 1},
		"a single skipped file": {away: "large/29", isSkipped: true},
		"for too long":          {away: "small/", absence: maxAbsence + time.Hour, again: 1},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.cfg.Subdirectories, w.etags = true, c.etags
				w.put("small/a", "1")
				for i := range 30 {
					w.put(fmt.Sprint("large/", i), "1")
				}
				if w.cfg.Delete = c.isSkipped; c.isSkipped {
					w.mustSkipExisting()
				} else {
					w.mustOnce()
				}
				w.runWithout(c.away)
				w.pass(c.absence)
				w.runWithout(c.away)
				if s := w.mustOnce(); s != (Summary{Fetched: c.again, Bytes: int64(c.again)}) || len(w.errors) != 1-c.again {
					t.Errorf("got %+v and %v, want %d files again or a warning", s, w.errors, c.again)
				}
			})
		})
	}
}

func TestObjectThatIsUploadedAgainAfterAnAbsenceIsNew(t *testing.T) {
	inWorld(t, func(w *world) {
		w.etags = true
		w.put("a", "1")
		w.mustOnce()
		w.runWithout("")
		w.put("a", "1")
		w.mustOnce()
		w.wantReported(Fetched, "a")
	})
}

func TestEqualMessagesOfAMailboxAreAllFetched(t *testing.T) {
	for name, isListedAfterRead := range map[string]bool{"gone when it is read": false, "gone later, without a time": true} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				modified := map[bool]time.Time{false: w.clock, true: time.Unix(0, 0).UTC()}[isListedAfterRead]
				for _, content := range []string{"1", "2", "3"} {
					w.files["message"], w.sent = remoteFile{content, modified}, 0
					w.omits = func(string) bool { return w.sent > 0 && !isListedAfterRead }
					w.mustOnce()
					w.wantOutbox("message", content)
					if w.deliver(); isListedAfterRead {
						w.runWithout("")
					}
				}
			})
		})
	}
}

func TestAbsentRecordsAreBounded(t *testing.T) {
	l := &ledger{records: map[string]*record{}}
	for name, at := range map[string]int64{"listed": 0, "oldest": 1, "large1": 2, "large2": 2, "large3": 2, "older": 3, "newer": 4, "newest": 5} {
		l.set(&record{Version: remote.Version{Name: name}, state: skipped, absentAt: at})
	}
	l.expireAbsent(6, 2)
	if got, want := slices.Sorted(maps.Keys(l.records)), []string{"large1", "large2", "large3", "listed", "newer", "newest"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Release 0.5.0 has written the fixture. It has skipped one file, fetched two, and then missed one of them once.
func TestReleasedLedgerOpensWhole(t *testing.T) {
	text, err := os.ReadFile("testdata/versions-0.5.0")
	if err != nil {
		t.Fatal(err)
	}
	inWorld(t, func(w *world) {
		w.mustOnce()
		w.must(os.WriteFile(w.statePath(ledgerName), text, 0o640))
		for _, name := range []string{"skipped", "fetched", "missed"} {
			w.putOld(name, "1", 0)
		}
		w.mustOnce()
		w.runWithout("")
		w.cfg.Delete = true
		w.mustOnce()
		w.wantOutbox()
		w.wantRemote("skipped")
	})
}

func TestReleasedLedgerSurvivesAnEmptyFirstListing(t *testing.T) {
	text, err := os.ReadFile("testdata/versions-0.5.0")
	if err != nil {
		t.Fatal(err)
	}
	inWorld(t, func(w *world) {
		w.mustOnce()
		w.must(os.WriteFile(w.statePath(ledgerName), text, 0o640))
		w.mustOnce()
		w.putOld("fetched", "1", 0)
		w.mustOnce()
		w.wantOutbox()
	})
}

// The round that has downloaded the first message ends before it can see that the message is gone.
func TestEqualMessageAfterAnInterruptedRoundIsFetched(t *testing.T) {
	for name, publishEarlier := range map[string]func(w *world){
		"published by the next round": func(*world) {},
		"published without a listing": func(w *world) {
			w.onList = func() error { return errCut }
			_, _ = Once(w.t.Context(), w.cfg)
			w.onList = nil
		},
	} {
		for _, deletes := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", delete ", deletes), func(t *testing.T) {
				inMailbox(t, func(w *world, m *mailbox) {
					var modified time.Time
					stopBehindSlowFile(w, m, func() { modified = w.clock.Add(-time.Second) })
					w.cfg.Delete, w.cfg.Settle = deletes, 0 // one listing for each round
					w.cfg.RemoveAfter = DefaultRemoveAfter
					publishEarlier(w)
					w.mustOnce()
					w.wantOutbox("a", "1", "b", "2", "c", large(100))
					w.deliver()
					w.files["b"] = remoteFile{"3", modified}
					w.mustOnce()
					w.wantOutbox("b", "3")
				})
			})
		}
	}
}

func TestWholeDownloadThatIsListedButNoLongerSelectedIsRemembered(t *testing.T) {
	inMailbox(t, func(w *world, m *mailbox) {
		stopBehindSlowFile(w, m, func() {})
		w.putOld("b", "2", time.Second) // as on an ordinary server
		w.cfg.Exclude = patterns("b")
		w.mustOnce()
		w.cfg.Exclude = nil
		w.mustOnce()
		w.wantReported(Fetched)
	})
}

// shift moves the times of files whose names are single letters.
func (w *world) shift(names string, by time.Duration) {
	for name := range strings.SplitSeq(names, "") {
		w.files[name] = remoteFile{w.files[name].content, w.files[name].modified.Add(by)}
	}
}

func TestShiftOfTimesIsNoNewVersion(t *testing.T) {
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		files, changed string
		apart          time.Duration // the times of the files, of which the last is from now
		zone           time.Duration // the error of the server's clock
		after, by      time.Duration
		isNew          bool
	}{
		"all, forward":                   {files: "abc", changed: "abc", apart: day, after: day, by: time.Hour},
		"all, backward":                  {files: "ab", changed: "ab", after: day, by: -time.Hour},
		"several hours":                  {files: "abc", changed: "abc", apart: day, after: day, by: 9 * time.Hour},
		"into the future":                {files: "abc", changed: "abc", by: time.Hour},
		"one old batch":                  {files: "abc", changed: "abc", zone: -30 * day, after: day, by: time.Hour},
		"two seasons":                    {files: "abcdefgh", changed: "abcfgh", apart: 70 * day, after: day, by: time.Hour},
		"scattered files":                {files: "abcdefg", changed: "bdf", apart: day, after: day, by: time.Hour, isNew: true},
		"the only file":                  {files: "a", changed: "a", by: time.Hour, isNew: true},
		"one file of many":               {files: "abc", changed: "a", apart: day, by: time.Hour, isNew: true},
		"no whole hour":                  {files: "abc", changed: "abc", apart: day, by: time.Hour + time.Second, isNew: true},
		"daily job":                      {files: "abc", changed: "abc", zone: -30 * day, after: day, by: day, isNew: true},
		"hourly job":                     {files: "abc", changed: "abc", apart: time.Second, after: time.Hour, by: time.Hour, isNew: true},
		"hourly job in another zone":     {files: "abc", changed: "abc", zone: time.Hour, after: time.Hour, by: time.Hour, isNew: true},
		"hourly job just after a start":  {files: "abc", changed: "abc", zone: -time.Hour, by: time.Hour, isNew: true},
		"hourly job before a long pause": {files: "abc", changed: "abc", after: 3 * day, by: time.Hour, isNew: true},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.clock = time.Now().Add(c.zone).UTC()
				for i, name := range strings.Split(c.files, "") {
					w.putOld(name, "1", time.Duration(len(c.files)-1-i)*c.apart)
				}
				w.mustOnce()
				w.pass(c.after)
				w.shift(c.changed, c.by)
				want := map[bool]int{true: len(c.changed)}[c.isNew]
				if got := w.mustOnce().Fetched + w.mustOnce().Fetched; got != want || (len(w.errors) == 0) != c.isNew {
					t.Errorf("fetched %d files with the warnings %v, want %d files", got, w.errors, want)
				}
			})
		})
	}
}

func TestShiftedFilesAreNeverRemoved(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put("a", "1")
		w.mustSkipExisting()
		w.put("b", "1")
		w.put("c", "1")
		w.mustOnce()
		w.deliver()
		w.shift("abc", -time.Hour)
		w.cfg.Delete, w.requests = true, 0
		if w.mustOnce(); w.requests > 0 || w.mustOnce() != (Summary{Failed: 2}) {
			t.Errorf("got %+v after %d requests, want two reported files and no request", w.results, w.requests)
		}
		w.shift("c", time.Hour) // a replacement that happens to have the recorded time
		w.mustOnce()
		w.wantOutbox("c", "1")
		w.wantRemote("a", "b", "c")
	})
}

func TestRecordOfAShiftedFileDoesNotPublishAPartialDownload(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put("a", large(100))
		w.put("b", "1")
		w.mustOnce()
		w.deliver()
		w.shift("ab", -time.Hour)
		w.mustOnce()
		w.shift("a", time.Hour)
		w.onRead = func(_ string, offset int64) error { return map[bool]error{true: errDenied}[offset > 0] }
		w.mustOnce()
		w.onRead = nil
		w.mustOnce()
		w.wantOutbox("a", large(100))
	})
}
