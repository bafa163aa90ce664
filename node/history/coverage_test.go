package history

import (
	"os"
	"strings"
	"testing"
	"time"
)

// mustWritePeriod writes about a megabyte of events that are evenly spread over the period before now.
func mustWritePeriod(t *testing.T, dir string, period time.Duration) {
	t.Helper()
	const count, perSegment = 15, 60
	files := segments{dir: dir}
	for i := range count {
		e := Event{At: time.Now().Add(-period + period/count*time.Duration(i)), Kind: Delivered, Name: strings.Repeat("x", 1000)}
		text := header + strings.Repeat(string(e.appendTo(nil)), perSegment)
		if err := os.WriteFile(files.path(uint64(i+1)), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestShortfall(t *testing.T) {
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		period, keep time.Duration
		limit        int64
		want         []string
	}{
		"a day of a week":       {day, 0, 1e6, []string{"covers only 24 hours", "to cover 7 days, set history_size to 8MB"}},
		"a day of two":          {day, 2 * day, 1e6, []string{"to cover 2 days, set history_size to 3MB"}},
		"more than a week":      {8 * day, 90 * day, 1e6, nil},
		"more than it may keep": {day, 12 * time.Hour, 1e6, nil},
		"a burst with room":     {time.Hour, 0, 2e6, nil},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			mustWritePeriod(t, dir, c.period)
			l, _ := mustOpen(t, dir, c.limit, func(cfg *Config) { cfg.Keep = c.keep })
			got := l.Shortfall().String()
			if c.want == nil && got != "" {
				t.Errorf("unexpected warning: %s", got)
			}
			for _, part := range c.want {
				if !strings.Contains(got, part) {
					t.Errorf("the warning %q lacks %q", got, part)
				}
			}
		})
	}
}

func TestShortfallAppearsWhileWritingAndEndsWithTheLoad(t *testing.T) {
	l, logged := mustOpen(t, t.TempDir(), 1e6)
	for range 1000 {
		l.Add([]Event{{At: time.Now(), Kind: Delivered, Name: strings.Repeat("x", 1000)}})
	}
	if err := l.flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	if first := l.Shortfall().String(); first == "" || l.Shortfall().String() != first || logged.Count("history is too small") != 1 {
		t.Fatalf("want one stable warning and one log line, got %q and %d", first, logged.Count("history is too small"))
	}
	u := *l.files.usage.Load()
	u.since, u.at = u.since.Add(-wantedCoverage), u.at.Add(-wantedCoverage)
	if l.files.usage.Store(&u); l.Shortfall().String() != "" {
		t.Errorf("the warning outlasts a quiet week: %s", l.Shortfall().String())
	}
}
