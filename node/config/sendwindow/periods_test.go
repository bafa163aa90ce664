package sendwindow

import (
	"cmp"
	"strings"
	"testing"
	"time"
)

func TestRecentPeriods(t *testing.T) {
	t.Parallel()
	// Berlin skips 02:00-03:00 on 29 March 2026, and repeats it on 25 October. All times are in UTC.
	for _, c := range []struct{ name, windows, at, want string }{
		{"at the closing", "22:00-06:00", "07-02 06:00", "06-30 22:00, 07-01 06:00, 07-01 22:00, 07-02 06:00, 07-03 06:00"},
		{"just before it", "22:00-06:00", "07-02 05:59", "06-29 22:00, 06-30 06:00, 06-30 22:00, 07-01 06:00, 07-02 06:00"},
		{"whole days", "00:00-24:00", "07-02 12:00", "06-30 00:00, 07-01 00:00, 07-01 00:00, 07-02 00:00, 07-03 00:00"},
		{"a weekend", "Mon-Fri", "07-06 12:00", "07-02 00:00, 07-03 00:00, 07-03 00:00, 07-04 00:00, 07-07 00:00"},
		{"adjacent", "08:00-09:00,09:00-10:00", "07-02 12:00", "07-02 08:00, 07-02 09:00, 07-02 09:00, 07-02 10:00, 07-03 09:00"},
		{"overlapping", "08:00-10:00;09:00-09:30;09:45-11:00", "07-02 10:30", "06-30 08:00, 06-30 11:00, 07-01 08:00, 07-01 11:00, 07-02 11:00"},
		{"a short night", "22:00-06:00 Europe/Berlin", "03-29 04:00", "03-27 21:00, 03-28 05:00, 03-28 21:00, 03-29 04:00, 03-30 04:00"},
		{"a long night", "22:00-06:00 Europe/Berlin", "10-25 05:00", "10-23 20:00, 10-24 04:00, 10-24 20:00, 10-25 05:00, 10-26 05:00"},
		{"a skipped window", "02:00-02:30 Europe/Berlin", "03-29 12:00", "03-27 01:00, 03-27 01:30, 03-28 01:00, 03-28 01:30, 03-30 00:30"},
		{"a skipped weekly window", "Sun 02:00-02:30 Europe/Berlin", "04-04 23:00", "03-15 01:00, 03-15 01:30, 03-22 01:00, 03-22 01:30, 04-05 00:30"},
		{"a skipped closing", "01:00-02:30 Europe/Berlin", "03-29 01:00", "03-28 00:00, 03-28 01:30, 03-29 00:00, 03-29 01:00, 03-30 00:30"},
		{"a repeated window", "02:00-02:30 Europe/Berlin", "10-25 01:30", "10-24 00:00, 10-24 00:30, 10-25 00:00, 10-25 01:30, 10-26 01:30"},
		{"between its two halves", "02:00-02:30 Europe/Berlin", "10-25 00:45", "10-23 00:00, 10-23 00:30, 10-24 00:00, 10-24 00:30, 10-25 01:30"},
		{"a skipped midnight", "00:00-24:00 America/Santiago", "09-07 12:00", "09-05 04:00, 09-06 04:00, 09-06 04:00, 09-07 03:00, 09-08 03:00"},
		{"around the clock", "00:00-13:00,12:00-01:00", "07-02 12:00", ""},
	} {
		ws, err := Parse(strings.Split(c.windows, ";")...)
		if err != nil {
			t.Fatal(err)
		}
		at, err := time.Parse("2006-01-02 15:04", "2026-"+c.at)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		if previous, last, next, ok := ws.Recent(at); ok {
			for _, one := range []time.Time{previous.Opens, previous.Closes, last.Opens, last.Closes, next} {
				got = append(got, one.UTC().Format("01-02 15:04"))
			}
		}
		if text := strings.Join(got, ", "); text != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, text, c.want)
		}
	}
}

// These zones change their clocks at midnight, where a window's weekday changes too.
func TestWeeklyWindowsAgreeWithTheClockAroundAChangeAtMidnight(t *testing.T) {
	t.Parallel()
	const step = 30 * time.Minute
	for _, name := range []string{"America/Santiago", "America/Havana", "Asia/Beirut", "Africa/Cairo"} {
		zone, err := LoadZone(name)
		if err != nil {
			t.Fatal(err)
		}
		change := time.Date(2025, 1, 2, 0, 0, 0, 0, zone)
		for range 2 {
			_, change = change.ZoneBounds()
			for _, day := range []time.Time{change.Add(-2 * time.Hour), change.Add(2 * time.Hour)} {
				for _, times := range []string{"00:00-24:00", "00:00-01:30", "00:30-06:00", "22:00-24:00", "22:00-00:30", "23:30-02:00"} {
					ws := mustParse(t, day.Format("Mon ")+times+" "+name)
					var want Period // from the first open step to the end of the last
					from, to := change.Add(-72*time.Hour), change.Add(72*time.Hour)
					for at := from; at.Before(to); at = at.Add(step) {
						if ws.IsOpen(at) {
							want = Period{cmp.Or(want.Opens, at), at.Add(step)}
						}
					}
					opens, _ := ws.NextChange(from)
					if _, last, _, _ := ws.Recent(to); !opens.Equal(want.Opens) || !last.Opens.Equal(want.Opens) || !last.Closes.Equal(want.Closes) {
						t.Errorf("%s opens at %s and lasts %v, want %v", ws, opens, last, want)
					}
				}
			}
		}
	}
}
