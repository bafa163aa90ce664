package httpapi

import (
	"errors"
	"testing"
	"time"
)

func TestParseDurationAcceptsPrintedAges(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]time.Duration{"3m12s": 192 * time.Second, "90d": 90 * day, "3d4h": 76 * time.Hour, "0d": 0} {
		if got, err := ParseDuration(text); err != nil || got != want {
			t.Errorf("%s: got %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "d", "-1d", "1d-2h", "1d2d", "1d24h", "65536d", "today", "3"} {
		if got, err := ParseDuration(text); err == nil {
			t.Errorf("%q: got %v", text, got)
		}
	}
}

func TestTodayAndYesterdayBeginAtMidnightOfTheirZone(t *testing.T) {
	t.Parallel()
	loadZone := func(name string) (*time.Location, error) {
		zone, known := map[string]*time.Location{"UTC": time.UTC, "East": time.FixedZone("East", 9*3600)}[name]
		if !known {
			return nil, errors.New("unknown zone")
		}
		return zone, nil
	}
	now := time.Date(2027, 1, 1, 20, 0, 0, 0, time.UTC) // 2 January in the east
	for text, want := range map[string]string{
		"today":                   "2027-01-01T00:00:00Z",
		"yesterday":               "2026-12-31T00:00:00Z",
		"today East":              "2027-01-01T15:00:00Z",
		"yesterday East":          "2026-12-31T15:00:00Z",
		"2027-01-01 14:30:05 UTC": "2027-01-01T14:30:05Z",
	} {
		if got, err := ParseTime(text, now, loadZone); err != nil || got.UTC().Format(time.RFC3339) != want {
			t.Errorf("%s: got %v, %v; want %s", text, got, err, want)
		}
	}
	if got, err := ParseTime("today West", now, loadZone); err == nil {
		t.Errorf("an unknown zone: got %v", got)
	}
}
