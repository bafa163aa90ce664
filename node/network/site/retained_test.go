package site

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

func retainingOutbox(files int, oldest time.Duration, failed int) []httpapi.Spool {
	out := outboxOf(httpapi.StatusOK, 0, 0)
	out.Retained = httpapi.Retained{Files: files, OldestS: oldest.Seconds(), Failed: failed}
	return []httpapi.Spool{out}
}

func TestConsumerThatKeepsUpCostsASiteNoByte(t *testing.T) {
	idle := simulateDay(t, func(int) []httpapi.Spool { return retainingOutbox(0, 0, 0) })
	busy := simulateDay(t, func(minute int) []httpapi.Spool {
		return retainingOutbox(1+minute%7, time.Duration(minute%90)*time.Second, 0)
	})
	body, err := json.Marshal(busy.last)
	if err != nil || busy.bytes != idle.bytes || strings.Contains(string(body), "retained") {
		t.Errorf("%d bytes instead of %d, with the report %s: %v", busy.bytes, idle.bytes, body, err)
	}
}

func TestRetainedFilesCauseFewReports(t *testing.T) {
	for name, spools := range map[string]func(minute int) []httpapi.Spool{
		"slow consumer":    func(m int) []httpapi.Spool { return retainingOutbox(100+m%7, 10*time.Minute, 0) },
		"stopped consumer": func(m int) []httpapi.Spool { return retainingOutbox(1+m, time.Duration(m)*time.Minute, 0) },
		"around the age":   func(m int) []httpapi.Spool { return retainingOutbox(5, time.Duration(m%2)*retainedAge, 0) },
	} {
		if d := simulateDay(t, spools); d.bytes > 70_000 {
			t.Errorf("%s: %d bytes a day", name, d.bytes)
		}
	}
}

func TestRetainedFilesAreReported(t *testing.T) {
	for name, tc := range map[string]struct {
		spools func(minute int) []httpapi.Spool
		want   httpapi.Retained
	}{
		"once, while they only age": {func(m int) []httpapi.Spool { return retainingOutbox(5, time.Duration(m)*time.Minute, 0) }, httpapi.Retained{Files: 5, OldestS: 120}},
		"at once if one has failed": {func(m int) []httpapi.Spool { return retainingOutbox(5, time.Duration(m)*time.Minute, 1) }, httpapi.Retained{Files: 5, Failed: 1}},
		"at once with a warning about them": {func(m int) []httpapi.Spool {
			spools := retainingOutbox(5, time.Duration(m)*time.Minute, 0)
			spools[0].Code = spool.CodeRetained
			return spools
		}, httpapi.Retained{Files: 5}},
		"until they end, despite the limit": {func(m int) []httpapi.Spool {
			return retainingOutbox(24*60-1-m, time.Duration(min(10, 24*60-1-m))*time.Hour, 0)
		}, httpapi.Retained{}},
	} {
		if got := simulateDay(t, tc.spools).last; got.Retained != tc.want || got.Spools[0].Retained != tc.want || got.Files != 0 {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
