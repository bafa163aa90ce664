package config

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
)

func TestParseCronUsesUTC(t *testing.T) {
	from := time.Date(2026, 3, 1, 12, 0, 5, 0, time.FixedZone("east", 5*3600+1800))
	for spec, want := range map[string]string{
		"*/10 * * * * *": "2026-03-01T06:30:10Z",
		" */5 * * * * ":  "2026-03-01T06:35:00Z", // five fields: the second is 0
		"0 0 2 * * *":    "2026-03-02T02:00:00Z",
		"0 0 0 29 2 *":   "2028-02-29T00:00:00Z",
		"@hourly":        "2026-03-01T07:00:00Z",
		"@every 90s":     "2026-03-01T06:31:35Z",
		"0 0 0 1 JAN ?":  "2027-01-01T00:00:00Z",
	} {
		s, err := ParseCron(spec)
		if err != nil {
			t.Errorf("ParseCron(%q): %v", spec, err)
			continue
		}
		if got := s.Next(from).UTC().Format(time.RFC3339); got != want {
			t.Errorf("%q fires at %s, want %s", spec, got, want)
		}
	}
}

func TestParseCronFollowsATimeZone(t *testing.T) {
	for _, c := range []struct{ spec, from, want string }{
		{"0 0 22 * * * Europe/Berlin", "2026-01-05T12:00:00Z", "2026-01-05T21:00:00Z"},
		{"0 22 * * MON Europe/Berlin", "2026-07-01T12:00:00Z", "2026-07-06T20:00:00Z"},
		{"0 22 * * MON-FRI", "2026-07-01T12:00:00Z", "2026-07-01T22:00:00Z"},
		{"CRON_TZ=Asia/Tokyo 0 0 9 * * *", "2026-01-05T12:00:00Z", "2026-01-06T00:00:00Z"},
		{"@daily America/New_York", "2026-01-05T12:00:00Z", "2026-01-06T05:00:00Z"},
		{"0 30 2 * * * Europe/Berlin", "2026-03-28T12:00:00Z", "2026-03-29T01:00:00Z"}, // 02:30 is skipped
		{"0 30 2 * * * Europe/Berlin", "2026-03-29T01:00:00Z", "2026-03-30T00:30:00Z"},
		{"0 30 3 * * * Europe/Berlin", "2026-03-28T12:00:00Z", "2026-03-29T01:30:00Z"},
	} {
		s, err := ParseCron(c.spec)
		from, timeErr := time.Parse(time.RFC3339, c.from)
		if err != nil || timeErr != nil {
			t.Fatal(c.spec, err, timeErr)
		}
		if got := s.Next(from).UTC().Format(time.RFC3339); got != c.want {
			t.Errorf("after %s, %q fires at %s, want %s", c.from, c.spec, got, c.want)
		}
	}
}

func TestParseCronRejectsInvalidSchedules(t *testing.T) {
	for spec, want := range map[string]string{
		"":                                      "empty",
		"TZ=UTC":                                "time zone", // panics in the library
		"CRON_TZ=":                              "time zone",
		"TZ=UTC */10 * * * * * UTC":             "more than one time zone",
		"0 0 2 * * * Europe/Bern":               `unknown time zone "Europe/Bern"`,
		"@every 0s":                             "less than 1s", // becomes 1s in the library
		"@every 500ms":                          "less than 1s",
		"@every -5s":                            "less than 1s",
		"@every 1500ms":                         "whole seconds",
		"@every 1m Europe/Berlin":               "no time zone",
		"@every soon":                           "not a duration",
		"@every":                                "not a duration",
		"0 0 31 2 *":                            "never runs",
		"0 0 0 30 2 *":                          "never runs",
		", * * * * *":                           "has no value", // the library would search every second of five years
		"* , * * * *":                           "has no value",
		"* * * *":                               "expected 5 to 6 fields",
		"61 * * * * *":                          "above maximum",
		"*/0 * * * * *":                         "positive number",
		"@reboot":                               "unrecognized",
		strings.Repeat("1,", 200) + "1 * * * *": "longer than",
	} {
		if s, err := ParseCron(spec); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ParseCron(%q) = %v, %v; want an error with %q", spec, s, err, want)
		}
	}
}

func FuzzParseCron(f *testing.F) {
	for _, s := range []string{"*/10 * * * * *", "TZ=0", "@every 1s", "1-5/2 MON-FRI", ",,,,,"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, spec string) {
		s, err := ParseCron(spec)
		if err == nil && s.Next(cronEpoch).IsZero() {
			t.Errorf("%q is accepted but never runs", spec)
		}
	})
}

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
