package config

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
)

var cronParser = cron.NewParser(
	cron.SecondOptional | cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor)

// cronEpoch is the time from which ParseCron searches for the first activation. It is fixed so that
// the result does not depend on the date, and in a leap year so that 29 February is found.
var cronEpoch = time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC)

// ParseCron reads a schedule of six fields (second, minute, hour, day of month,
// month, day of week), of five (then the second is 0), or a descriptor such as
// @hourly or "@every 30s". A time zone may follow, as in "0 0 22 * * * Europe/Berlin", or precede
// the schedule as CRON_TZ=Europe/Berlin. The default is UTC.
//
// It rejects input that the cron library mishandles: an incomplete time zone, which can make the
// library panic; an empty field or an impossible date, for which it would search through years; and
// an interval below one second or with a fraction of a second, which it would round. ParseCron
// never panics.
func ParseCron(spec string) (schedule cron.Schedule, err error) {
	defer func() {
		if r := recover(); r != nil {
			schedule = nil
			err = errors.New("invalid schedule")
		}
	}()
	spec, zone, err := cutCronZone(strings.TrimSpace(spec))
	if err != nil {
		return nil, err
	}
	if err := checkCronText(spec); err != nil {
		return nil, err
	}
	schedule, err = cronParser.Parse(spec)
	if err != nil {
		return nil, err
	}
	fields, ok := schedule.(*cron.SpecSchedule)
	if !ok {
		return schedule, nil
	}
	// By default the library uses the time zone of the time that is passed to Next.
	fields.Location = zone
	if slices.Contains([]uint64{fields.Second, fields.Minute, fields.Hour, fields.Dom, fields.Month, fields.Dow}, 0) {
		return nil, errors.New("a field has no value")
	}
	if schedule = (zonedSchedule{fields}); schedule.Next(cronEpoch).IsZero() {
		return nil, errors.New("the schedule never runs because the date does not exist")
	}
	return schedule, nil
}

// checkCronText rejects input that must not reach the cron library.
func checkCronText(spec string) error {
	const maxBytes = 256
	switch {
	case spec == "":
		return errors.New("the schedule is empty")
	case len(spec) > maxBytes:
		return fmt.Errorf("longer than %d bytes", maxBytes)
	case strings.HasPrefix(spec, "TZ="), strings.HasPrefix(spec, "CRON_TZ="):
		return errors.New("the schedule has more than one time zone")
	}
	every, ok := strings.CutPrefix(spec, "@every")
	if !ok {
		return nil
	}
	d, err := time.ParseDuration(strings.TrimSpace(every))
	switch {
	case len(strings.Fields(every)) > 1:
		return errors.New("@every takes one duration and no time zone")
	case err != nil:
		return fmt.Errorf("%s is not a duration", quote(strings.TrimSpace(every)))
	case d < time.Second:
		return errors.New("the interval is less than 1s")
	case d%time.Second != 0:
		return errors.New("the interval must be in whole seconds")
	}
	return nil
}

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
