package sendwindow

import (
	"strings"
	"testing"
	"time"
)

func mustParse(t *testing.T, texts ...string) Windows {
	t.Helper()
	ws, err := Parse(texts...)
	if err != nil {
		t.Fatal(err)
	}
	return ws
}

func mustUTC(t *testing.T, text string) time.Time {
	t.Helper()
	at, err := time.Parse("2006-01-02 15:04", text)
	if err != nil {
		t.Fatal(err)
	}
	return at
}

// In Berlin, daylight saving time lasts from 2026-03-29 01:00 to 2026-10-25 01:00 UTC.
func TestWindowsOpenAndClose(t *testing.T) {
	for _, c := range []struct {
		text, at string
		open     bool
		change   string
	}{
		{"22:00-06:00", "2026-01-05 21:59", false, "2026-01-05 22:00"},
		{"22:00-06:00", "2026-01-05 22:00", true, "2026-01-06 06:00"},
		{"22:00-06:00", "2026-01-06 06:00", false, "2026-01-06 22:00"},
		{"22:00-06:00 Europe/Berlin", "2026-01-05 12:00", false, "2026-01-05 21:00"},
		{"22:00-06:00 Europe/Berlin", "2026-07-06 12:00", false, "2026-07-06 20:00"},
		{"22:00-06:00 Europe/Berlin", "2026-03-28 21:00", true, "2026-03-29 04:00"},
		{"22:00-06:00 Europe/Berlin", "2026-10-24 20:00", true, "2026-10-25 05:00"},
		{"02:30-04:00 Europe/Berlin", "2026-03-28 23:00", false, "2026-03-29 01:00"}, // 02:30 is skipped
		{"Sun 02:00-03:00 Europe/Berlin", "2026-03-23 00:00", false, "2026-04-05 00:00"},
		{"02:00-03:00 Europe/Berlin", "2026-10-25 00:00", true, "2026-10-25 02:00"},
		{"Mon-Fri 22:00-06:00", "2026-01-10 05:00", true, "2026-01-10 06:00"}, // Friday's window
		{"Mon-Fri 22:00-06:00", "2026-01-10 06:00", false, "2026-01-12 22:00"},
		{"fri - Monday", "2026-01-09 00:00", true, "2026-01-13 00:00"},
		{"Sat, Sun Asia/Kolkata", "2026-01-09 00:00", false, "2026-01-09 18:30"},
		{"12:00-13:00, 22:00-00:00", "2026-01-05 13:00", false, "2026-01-05 22:00"},
		{"Mon-Fri 22:00-06:00;Sat,Sun", "2026-01-09 22:00", true, "2026-01-12 00:00"},
		{"8:00-9:00 Etc/GMT-2", "2026-01-05 00:00", false, "2026-01-05 06:00"},
	} {
		ws, at := mustParse(t, strings.Split(c.text, ";")...), mustUTC(t, c.at)
		change, ok := ws.NextChange(at.Add(1500 * time.Millisecond))
		if ws.IsOpen(at) != c.open || !ok || !change.Equal(mustUTC(t, c.change)) {
			t.Errorf("%s at %s: open %t until %s, want %t until %s", c.text, c.at, ws.IsOpen(at), change.UTC(), c.open, c.change)
		}
	}
}

func TestWindowsThatNeverClose(t *testing.T) {
	at := mustUTC(t, "2026-01-05 12:00")
	for _, ws := range []Windows{{}, mustParse(t, "00:00-24:00"), mustParse(t, "06:00-18:00", "18:00-06:00")} {
		if _, changes := ws.NextChange(at); changes || !ws.IsOpen(at) || ws.OpenTime(at, at.Add(50*time.Hour)) != 50*time.Hour {
			t.Errorf("%q closes", ws)
		}
	}
}

func TestOpenTimeEqualsTheOpenMinutes(t *testing.T) {
	ws := mustParse(t, "Sat,Sun 01:30-02:30 Europe/Berlin", "Wed 23:00-02:15 Australia/Lord_Howe")
	for _, start := range []string{"2026-03-25 00:00", "2026-10-01 00:00"} {
		from := mustUTC(t, start)
		to, want := from.AddDate(0, 1, 0), time.Duration(0)
		for at := from; at.Before(to); at = at.Add(time.Minute) {
			if ws.IsOpen(at) {
				want += time.Minute
			}
		}
		if got := ws.OpenTime(from, to); got != want || want == 0 {
			t.Errorf("from %s: %s, want %s", start, got, want)
		}
	}
}

func TestErrorsNameTheCause(t *testing.T) {
	for text, want := range map[string]string{
		" ":                                "empty",
		"22:00":                            "not a range",
		"22-06":                            `"22" is not a time`,
		"22:00-24:01":                      `"24:01" is not a time`,
		"22:60-23:00":                      `"22:60" is not a time`,
		"24:00-06:00":                      "cannot open at 24:00",
		"06:00-06:00":                      "same time",
		"Mo-Fr 22:00-06:00":                `"Mo" is not a weekday`,
		"22:00-06:00 Mon-Fri":              "weekdays must come first",
		"22:00-06:00 Europe/Berlinn":       `unknown time zone "Europe/Berlinn"`,
		"22:00-06:00 CEST":                 `unknown time zone "CEST"`,
		"Mon 22:00-06:00, Tue 10:00-11:00": "its own entry in a list",
		"10:00-11:00 22:00-06:00 UTC":      "too many parts",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}
