package config

import (
	"errors"
	"regexp"
	"strings"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/bucket-relay/bucket-relay/node/sendwindow"
)

// weekdayField matches a last field that is not a time zone although it may start with a letter.
var weekdayField = regexp.MustCompile(`(?i)^([^a-z]|(sun|mon|tue|wed|thu|fri|sat)($|[-,/]))`)

// cutCronZone splits a schedule from its time zone, which is UTC if there is none.
func cutCronZone(spec string) (rest string, zone *time.Location, err error) {
	fields := strings.Fields(spec)
	name, last := "UTC", len(fields)-1
	switch {
	case strings.HasPrefix(spec, "TZ="), strings.HasPrefix(spec, "CRON_TZ="):
		if last == 0 {
			return "", nil, errors.New("the time zone is not followed by a schedule")
		}
		_, name, _ = strings.Cut(fields[0], "=")
		spec = strings.Join(fields[1:], " ")
	case last >= 5 && !weekdayField.MatchString(fields[last]), last == 1 && spec[0] == '@' && fields[0] != "@every":
		name, spec = fields[last], strings.Join(fields[:last], " ")
	}
	if rest := strings.Fields(spec); len(rest) > 6 && !weekdayField.MatchString(rest[len(rest)-1]) {
		return "", nil, errors.New("the schedule has more than one time zone")
	}
	zone, err = sendwindow.LoadZone(name)
	return spec, zone, err
}

// zonedSchedule also runs when daylight saving time skips its time, at the moment of the change.
// The cron library would leave out that day, and an outbox without watch would send nothing.
type zonedSchedule struct{ *cron.SpecSchedule }

// Next implements cron.Schedule.
func (s zonedSchedule) Next(t time.Time) time.Time {
	local := t.In(s.Location)
	next := s.SpecSchedule.Next(local).In(t.Location()) // the library replaces time.Local with the zone of its argument
	_, change := local.ZoneBounds()
	if !change.After(t) || !change.Before(next) {
		return next
	}
	_, before := local.Zone()
	_, after := change.Zone()
	unchanged := *s.SpecSchedule
	unchanged.Location = time.FixedZone("", before)
	if after > before && unchanged.Next(t).Before(change.Add(time.Duration(after-before)*time.Second)) {
		return change
	}
	return next
}
