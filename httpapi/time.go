package httpapi

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"
)

const day = 24 * time.Hour

// ParseDuration parses a duration as commands accept and print it: in the format of [time.ParseDuration], which whole
// days may precede, as in 90d or 3d4h.
func ParseDuration(text string) (time.Duration, error) {
	invalid := fmt.Errorf("%.40q: want a duration such as 365d or 12h", text)
	count, rest, hasDays := strings.Cut(text, "d")
	if !hasDays {
		d, err := time.ParseDuration(text)
		if err != nil {
			return 0, invalid
		}
		return d, nil
	}
	days, err := strconv.ParseUint(count, 10, 16) // 16 bits of days cannot overflow a Duration
	if err != nil {
		return 0, invalid
	}
	hours, err := time.ParseDuration("0" + rest)
	if err != nil || hours >= day {
		return 0, invalid
	}
	return time.Duration(days)*day + hours, nil
}

// ParseTime parses a time as commands accept and print it: an age such as 36h, a date, a date with a time, "today" or
// "yesterday". A day means its first moment. The time zone is UTC, unless the text has an offset or ends in the name of
// a zone, which loadZone looks up.
func ParseTime(text string, now time.Time, loadZone func(name string) (*time.Location, error)) (time.Time, error) {
	if age, err := ParseDuration(text); err == nil {
		return now.Add(-age.Abs()), nil
	}
	text, zoneName := cutZone(text)
	zone, err := loadZone(zoneName)
	if err != nil {
		return time.Time{}, err
	}
	year, month, today := now.In(zone).Date()
	switch text {
	case "today":
		return time.Date(year, month, today, 0, 0, 0, 0, zone), nil
	case "yesterday":
		return time.Date(year, month, today-1, 0, 0, 0, 0, zone), nil
	}
	return parseDate(text, zone)
}

// cutZone splits the name of a time zone off a date. The default is UTC.
func cutZone(text string) (date, zone string) {
	i := strings.LastIndexByte(text, ' ')
	if i <= 0 || i == len(text)-1 || !unicode.IsLetter(rune(text[i+1])) {
		return text, "UTC"
	}
	date = text[:i]
	if date != "today" && date != "yesterday" && !unicode.IsDigit(rune(date[0])) {
		return text, "UTC" // "last week" is an unknown time, not an unknown zone
	}
	return date, text[i+1:]
}

func parseDate(text string, zone *time.Location) (time.Time, error) {
	cause := "want a date such as 2026-07-01, a time such as '2026-07-01 14:30', an age such as 36h or 7d, today or yesterday"
	for _, layout := range []string{time.DateOnly, "2006-01-02T15:04", "2006-01-02T15:04:05", "2006-01-02T15:04Z07:00", time.RFC3339} {
		at, err := time.ParseInLocation(layout, strings.Replace(text, " ", "T", 1), zone)
		if err == nil {
			return at, nil
		}
		if parse, ok := errors.AsType[*time.ParseError](err); ok && strings.HasSuffix(parse.Message, "out of range") {
			cause = "the " + strings.Replace(strings.TrimPrefix(parse.Message, ": "), " out of", " is out of", 1)
		}
	}
	return time.Time{}, errors.New(cause)
}
