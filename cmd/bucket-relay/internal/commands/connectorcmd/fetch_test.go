package connectorcmd

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector/fetch"
)

func TestFetchWaitsLongerIfItRemovesFiles(t *testing.T) {
	for _, c := range []struct {
		url    string
		o      fetch.Config
		isSet  bool
		settle time.Duration
	}{
		{"sftp://a@b/", fetch.Config{}, false, fetch.DefaultSettle},
		{"sftp://a@b/", fetch.Config{Delete: true}, false, fetch.DefaultRemovingSettle},
		{"sftp://a@b/", fetch.Config{MoveTo: "done"}, false, fetch.DefaultRemovingSettle},
		{"sftp://a@b/", fetch.Config{Delete: true}, true, 0},
		{"s3://b/", fetch.Config{Delete: true}, false, 0},
	} {
		o, flags := fetchFlags{cfg: c.o, every: "1m"}, NewFetch().Flags()
		flags.Lookup("settle").Changed = c.isSet
		if err := o.parse(flags, c.url); err != nil || o.cfg.Settle != c.settle {
			t.Errorf("%+v: got %v, %v", c, o.cfg.Settle, err)
		}
	}
}

func TestFetchSchedule(t *testing.T) {
	saturday := time.Date(2026, 1, 3, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]time.Duration{
		"90s": 90 * time.Second, "1d": 24 * time.Hour, "*/5 * * * *": 5 * time.Minute, "0 6-18 * * MON-FRI Europe/Paris": 41 * time.Hour,
	} {
		if next, err := parseFetchSchedule(text); err != nil || next(saturday).Sub(saturday) != want {
			t.Errorf("%s: the next round is not after %s: %v", text, want, err)
		}
	}
}
