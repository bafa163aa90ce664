package main

import (
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
)

func TestParseTime(t *testing.T) {
	now := time.Date(2026, 7, 10, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]string{
		"7d": "2026-07-03T12:00:00Z", "90m": "2026-07-10T10:30:00Z", "2026-07-01": "2026-07-01T00:00:00Z",
		"2026-07-01 14:30": "2026-07-01T14:30:00Z", "2026-07-01 14:30:05.079": "2026-07-01T14:30:05Z",
		"2026-07-01T14:30:00+02:00": "2026-07-01T12:30:00Z", "2026-07-01 Europe/Berlin": "2026-06-30T22:00:00Z",
		"2026-02-30": "the day is out of range", "2026-13-01": "the month is out of range", "2026-07-01 25:00": "the hour is out of range",
		"2026-07-01 Mars/Base": "unknown time zone", "last week": "want a date", "": "want a date", "7": "want a date",
	} {
		at, err := cli.ParseTime(text, now)
		got := at.UTC().Format(time.RFC3339)
		if err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}
