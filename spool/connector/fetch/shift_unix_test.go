//go:build unix

package fetch

import (
	"strings"
	"testing"
	"time"
)

// shift moves the times of files whose names are single letters.
func (w *world) shift(names string, by time.Duration) {
	for _, name := range strings.Split(names, "") {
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
