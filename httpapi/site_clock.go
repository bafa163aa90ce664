package httpapi

import (
	"fmt"
	"time"
)

// ClockText describes a site's wrong clock, as in "its clock is 40 days ahead". It returns "" for a correct clock.
func (s Site) ClockText() string {
	const day = 24 * time.Hour
	offset := time.Duration(s.ClockOffsetS) * time.Second
	direction := "ahead"
	if offset < 0 {
		offset = -offset
		direction = "behind"
	}
	unit, name := time.Minute, "minutes"
	switch {
	case offset == 0:
		return ""
	case offset >= 2*day:
		unit = day
		name = "days"
	case offset >= 2*time.Hour:
		unit = time.Hour
		name = "hours"
	}
	return fmt.Sprintf("its clock is %d %s %s", offset.Round(unit)/unit, name, direction)
}

// ClockRemedy says how to correct the site's clock.
func (s Site) ClockRemedy() string {
	if s.Windows {
		return "correct the clock of the site's machine, for example with `w32tm /resync` as administrator"
	}
	return "correct the clock of the site's machine, for example with `timedatectl set-ntp true`"
}
