package bucket

import (
	"errors"
	"testing"
	"time"
)

func TestNameContainsDayAndSlot(t *testing.T) {
	midnight := time.Date(2026, 11, 26, 0, 0, 0, 0, time.UTC) // day 20783
	cases := []struct {
		unit time.Duration
		at   time.Time
		want string
	}{
		{5 * time.Second, midnight, "p20783.0.bucket"},
		{5 * time.Second, midnight.Add(1), "p20783.1.bucket"},
		{5 * time.Second, midnight.Add(5 * time.Second), "p20783.1.bucket"},
		{5 * time.Second, midnight.Add(5*time.Second + 1), "p20783.2.bucket"},
		{5 * time.Second, midnight.Add(24*time.Hour - 1), "p20783.17280.bucket"},
		{7 * time.Second, midnight.Add(24*time.Hour - 1), "p20783.12343.bucket"}, // the day's short last slot
		{24 * time.Hour, midnight.Add(24*time.Hour - 1), "p20783.1.bucket"},
		{24 * time.Hour, midnight.Add(24 * time.Hour), "p20784.0.bucket"},
		{time.Millisecond, midnight.Add(time.Hour), "p20783.3600000.bucket"},
		{0, midnight.Add(time.Minute), "p20783.12.bucket"},
		{5 * time.Second, midnight.Add(time.Minute).In(time.FixedZone("", 3600)), "p20783.12.bucket"},
		{5 * time.Second, time.Unix(0, 0), "p0.0.bucket"},
		{5 * time.Second, time.Unix(-1, 0), "p-1.17280.bucket"},
	}
	for _, c := range cases {
		if got := Name("p", "", c.unit, c.at); got != c.want {
			t.Errorf("%s by %s: %s, want %s", c.at, c.unit, got, c.want)
		}
	}
}

// The end of a slot is the first instant of the next slot, with no gap.
func TestSlotEndsWhereTheNextBegins(t *testing.T) {
	midnight := time.Date(2026, 11, 26, 0, 0, 0, 0, time.UTC)
	for _, unit := range []time.Duration{time.Millisecond, 7 * time.Second, 5 * time.Hour, 24 * time.Hour} {
		for _, at := range []time.Duration{0, 1, time.Millisecond, 7 * time.Second, 12 * time.Hour, 24*time.Hour - 1} {
			s := slotAt(unit, midnight.Add(at))
			end := s.end(unit)
			if slotAt(unit, end) == s || slotAt(unit, end.Add(-1)) != s {
				t.Errorf("unit %s, slot %s of %s ends at %s", unit, s, at, end)
			}
		}
	}
}

func TestParseAcceptsOnlyGeneratedNames(t *testing.T) {
	good := map[string]slot{
		"a-20783.0.bucket":               {20783, 0},
		"a-20783.86400000.bucket":        {20783, 86400000},
		"a-20783.12~2.bucket":            {20783, 12},
		"a-20783.12~31.bucket":           {20783, 12},
		"a--1.17280.bucket":              {-1, 17280},
		"a-0.1.bucket":                   {0, 1},
		"a-9223372036854775807.1.bucket": {9223372036854775807, 1},
	}
	for name, want := range good {
		day, n, err := Parse(name, "a-", "")
		if err != nil || (slot{day, n}) != want {
			t.Errorf("%s: %d.%d, %v", name, day, n, err)
		}
	}
	bad := []string{
		"", "a-", "a-.bucket", "a-1.bucket", "a-1.2", "1.2.bucket", "b-1.2.bucket", "a-01.2.bucket", "a-1.02.bucket", "a-1.-2.bucket",
		"a-+1.2.bucket", "a-1.2.3.bucket", "a-1.2~.bucket", "a-1.2~1.bucket", "a-1.2~02.bucket", "a-1.2~x.bucket", "a-1.2.bucket.gz",
		"a-99999999999999999999.1.bucket", "a--0.1.bucket",
	}
	for _, name := range bad {
		if day, n, err := Parse(name, "a-", ""); !errors.Is(err, ErrName) {
			t.Errorf("%q was parsed as %d.%d (%v)", name, day, n, err)
		}
	}
}

// FuzzParse checks that every name that Parse accepts is a name that a Maker could generate.
func FuzzParse(f *testing.F) {
	f.Add("20783.12~2.bucket", "", "")
	f.Add("x-1.5", "x-", "5")
	f.Fuzz(func(t *testing.T, name, prefix, suffix string) {
		day, n, err := Parse(name, prefix, suffix)
		if err != nil {
			return
		}
		if suffix == "" {
			suffix = DefaultSuffix
		}
		rest := name[len(prefix) : len(name)-len(suffix)]
		head := slot{day, n}.String()
		if len(rest) < len(head) || rest[:len(head)] != head {
			t.Errorf("%q gives %s", name, head)
		}
	})
}
