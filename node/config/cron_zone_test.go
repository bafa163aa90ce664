package config

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
)

// referenceStep divides all offsets and all scheduled times of the test.
const referenceStep = 30 * time.Minute

// nextByBruteForce returns the first step after t at which the zone's clocks reach or pass a time that matches.
func nextByBruteForce(t time.Time, zone *time.Location, matches func(clock time.Time) bool) time.Time {
	clockAt := func(at time.Time) time.Time {
		_, offset := at.In(zone).Zone()
		return at.UTC().Add(time.Duration(offset) * time.Second)
	}
	for at := t.Truncate(referenceStep).Add(referenceStep); ; at = at.Add(referenceStep) {
		shown := clockAt(at)
		if matches(shown) {
			return at
		}
		for skipped := clockAt(at.Add(-referenceStep)).Add(referenceStep); skipped.Before(shown); skipped = skipped.Add(referenceStep) {
			if matches(skipped) {
				return at
			}
		}
	}
}

func TestCronAgreesWithBruteForceAroundClockChanges(t *testing.T) {
	// The first four zones change at midnight. Lord Howe changes by half an hour, and Apia has skipped a whole day.
	for name, year := range map[string]int{
		"America/Santiago": 2025, "America/Havana": 2025, "Asia/Beirut": 2025, "Africa/Cairo": 2025,
		"Australia/Lord_Howe": 2025, "Pacific/Apia": 2011, "Europe/Berlin": 2040,
	} {
		zone, err := sendwindow.LoadZone(name)
		if err != nil {
			t.Fatal(err)
		}
		random := rand.New(rand.NewPCG(uint64(len(name)), uint64(year)))
		for change := endOfOffset(time.Date(year, 1, 2, 0, 0, 0, 0, zone)); change.Year() == year; change = endOfOffset(change) {
			for range 60 {
				run := change.Add(time.Duration(random.IntN(49)-24) * referenceStep << (2 * random.IntN(3))).In(zone)
				if random.IntN(4) == 0 {
					run = change.Add(-referenceStep).In(zone)
				}
				hour, minute := (run.Hour()+random.IntN(2))%24, run.Minute()
				days, onDay := "* * *", func(time.Time) bool { return true }
				switch day := run.Add(time.Duration(random.IntN(2)) * time.Hour); random.IntN(4) {
				case 0:
					days, onDay = fmt.Sprintf("%d * *", day.Day()), func(c time.Time) bool { return c.Day() == day.Day() }
				case 1, 2:
					days, onDay = fmt.Sprintf("* * %d", day.Weekday()), func(c time.Time) bool { return c.Weekday() == day.Weekday() }
				}
				spec := fmt.Sprintf("%d %d %s %s", minute, hour, days, name)
				schedule, err := ParseCron(spec)
				if err != nil {
					t.Fatal(err)
				}
				from := run.Add(-time.Duration(random.Int64N(int64(8 * 24 * time.Hour)))).UTC()
				for range 3 {
					want := nextByBruteForce(from, zone, func(c time.Time) bool { return c.Hour() == hour && c.Minute() == minute && onDay(c) })
					if got := schedule.Next(from); !got.Equal(want) {
						t.Fatalf("after %s, %q runs at %s, want %s", from.In(zone), spec, got.In(zone), want.In(zone))
					}
					from = want
				}
			}
		}
	}
}
