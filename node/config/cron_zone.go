package config

import (
	"errors"
	"regexp"
	"strings"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
)

// weekdayField matches a last field that is not a time zone although it may start with a letter.
var weekdayField = regexp.MustCompile(`(?i)^([^a-z]|(sun|mon|tue|wed|thu|fri|sat)($|[-,/]))`)

// cutCronZone splits a schedule from its time zone, which is UTC if there is none.
func cutCronZone(spec string) (rest string, zone *time.Location, err error) {
	fields := strings.Fields(spec)
	name := "UTC"
	last := len(fields) - 1
	switch {
	case strings.HasPrefix(spec, "TZ="), strings.HasPrefix(spec, "CRON_TZ="):
		if last == 0 {
			return "", nil, errors.New("the time zone is not followed by a schedule")
		}
		_, name, _ = strings.Cut(fields[0], "=")
		spec = strings.Join(fields[1:], " ")
	case last >= 5 && !weekdayField.MatchString(fields[last]), last == 1 && spec[0] == '@' && fields[0] != "@every":
		name = fields[last]
		spec = strings.Join(fields[:last], " ")
	}
	if rest := strings.Fields(spec); len(rest) > 6 && !weekdayField.MatchString(rest[len(rest)-1]) {
		return "", nil, errors.New("the schedule has more than one time zone")
	}
	zone, err = sendwindow.LoadZone(name)
	return spec, zone, err
}

// zonedSchedule runs whenever the clocks of its zone show a scheduled time. If they skip such a time, it runs at
// the moment of the change.
//
// The cron library would leave out a skipped time, and it loses its way in days that do not begin at midnight. It
// therefore only ever sees a fixed offset.
type zonedSchedule struct{ *cron.SpecSchedule }

// Next implements cron.Schedule. It searches one period with a constant offset after the other.
func (s zonedSchedule) Next(t time.Time) time.Time {
	fixed := *s.SpecSchedule
	for period := t.In(s.Location); ; {
		_, offset := period.Zone()
		fixed.Location = time.FixedZone("", offset)
		next := fixed.Next(t)
		end := endOfOffset(period)
		if next.IsZero() || end.IsZero() || next.Before(end) {
			return next
		}
		if _, following := end.Zone(); next.Before(end.Add(time.Duration(following-offset) * time.Second)) {
			return end.In(t.Location())
		}
		period = end
		t = end.Add(-time.Nanosecond).In(t.Location())
	}
}

// endOfOffset returns a time after t until which the offset of t's zone does not change, or zero if it never does.
func endOfOffset(t time.Time) time.Time {
	const day = 24 * time.Hour
	_, end := t.ZoneBounds()
	if !end.IsZero() && !end.After(t) { // package time ends a leap year a day early in a zone that follows a rule
		return t.Truncate(day).Add(day)
	}
	return end
}
