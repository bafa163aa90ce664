package sendwindow

import (
	"io/fs"
	"runtime"
	"strings"
	"testing"
	"time"
)

// offsets returns the zone's offsets in January and July 2027.
func offsets(zone *time.Location) string {
	winter := time.Date(2027, 1, 15, 12, 0, 0, 0, time.UTC)
	return winter.In(zone).Format("-07:00") + " " + winter.AddDate(0, 6, 0).In(zone).Format("-07:00")
}

func TestLocalZoneIsFoundOrRejected(t *testing.T) {
	tokyo := string(builtinZones()["Asia/Tokyo"])
	for _, c := range []struct {
		machine map[string]string // the variable TZ, and files by path
		want    string            // the offsets, or a part of the error
	}{
		{map[string]string{"TZ": "JST-9"}, "+09:00 +09:00"},
		{map[string]string{"TZ": "<+0545>-5:45"}, "+05:45 +05:45"},
		{map[string]string{"TZ": "UTC+3"}, "-03:00 -03:00"},
		{map[string]string{"TZ": "CET-1CEST,M3.5.0,M10.5.0/3"}, "+01:00 +02:00"},
		{map[string]string{"TZ": "NZST-12NZDT,M9.5.0,M4.1.0/3"}, "+13:00 +12:00"},
		{map[string]string{"TZ": "<-02>2<-01>,M3.5.0/-1,M10.5.0/0"}, "-02:00 -01:00"},
		{map[string]string{"TZ": ":Europe/Berlin"}, "+01:00 +02:00"},
		{map[string]string{"TZ": ":/opt/zone", "/opt/zone": tokyo}, "+09:00 +09:00"},
		{map[string]string{"TZ": "", "/etc/localtime": tokyo}, "+00:00 +00:00"},
		{map[string]string{"TZ": ":/etc/localtime"}, "+00:00 +00:00"},
		{map[string]string{"/etc/localtime": tokyo, "/etc/TZ": "EST5"}, "+09:00 +09:00"},
		{map[string]string{"/etc/TZ": "JST-9\n"}, "+09:00 +09:00"},
		{nil, "+00:00 +00:00"},

		{map[string]string{"TZ": "Europe/Berln"}, `the variable TZ has "Europe/Berln", which is neither`},
		{map[string]string{"TZ": "Etc/GMT+15"}, "neither"},
		{map[string]string{"TZ": "JST"}, "neither"},
		{map[string]string{"TZ": "JST-99"}, "neither"},
		{map[string]string{"TZ": "Local"}, "neither"},
		{map[string]string{"TZ": "CET-1CEST,M3.5.0"}, "neither"},
		{map[string]string{"TZ": "CET-1CEST,M13.5.0,M10.5.0"}, "neither"},
		{map[string]string{"TZ": "/opt/zone"}, "does not exist"},
		{map[string]string{"/etc/localtime": "Asia/Tokyo"}, "/etc/localtime is not a time zone file"},
		{map[string]string{"/etc/TZ": "Tokio"}, `/etc/TZ has "Tokio"`},
	} {
		lookup := func(name string) (string, bool) {
			value, ok := c.machine[name]
			return value, ok
		}
		zone, err := localZone(lookup, func(file string) ([]byte, error) {
			if data, ok := lookup(file); ok {
				return []byte(data), nil
			}
			return nil, fs.ErrNotExist
		})
		if err == nil && offsets(zone) != c.want || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.40q: got %v, %v; want %s", c.machine, zone, err, c.want)
		}
	}
}

func TestWindowFollowsAPOSIXRuleThroughAYear(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows does not use TZ")
	}
	t.Setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
	local, localErr := Parse("02:30-06:00 Local")
	named, namedErr := Parse("02:30-06:00 Europe/Berlin")
	if localErr != nil || namedErr != nil {
		t.Fatal(localErr, namedErr)
	}
	for at := time.Date(2028, 1, 1, 0, 0, 0, 0, time.UTC); at.Year() < 2029; { // a leap year
		got, _ := local.NextChange(at)
		want, ok := named.NextChange(at)
		if !ok || !got.Equal(want) {
			t.Fatalf("after %v: got %v, want %v", at, got, want)
		}
		at = want
	}
}

func TestBuiltinZonesAreCompleteAndCurrent(t *testing.T) {
	zones := map[string]string{}
	for name, data := range builtinZones() {
		zone, err := time.LoadLocationFromTZData(name, data)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		zones[name] = offsets(zone)
	}
	for name, want := range map[string]string{
		// These regions stopped changing their clocks in 2026.
		"America/Vancouver": "-07:00 -07:00", "America/Edmonton": "-06:00 -06:00", "Africa/Casablanca": "+00:00 +00:00",
		// These names are aliases.
		"US/Eastern": "-05:00 -04:00", "Asia/Calcutta": "+05:30 +05:30", "Europe/Kiev": "+02:00 +03:00",
	} {
		if zones[name] != want {
			t.Errorf("%s has the offsets %q, want %s", name, zones[name], want)
		}
	}
}
