package config

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/robfig/cron/v3"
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
	for _, bits := range []uint64{fields.Second, fields.Minute, fields.Hour, fields.Dom, fields.Month, fields.Dow} {
		if bits == 0 {
			return nil, errors.New("a field has no value")
		}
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
