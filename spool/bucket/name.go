package bucket

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

// slot is one time slice: a day since 1970 (UTC) and a number within it.
type slot struct{ day, n int64 }

const oneDay = 24 * time.Hour

// slotAt returns the slot that contains t. Slot n covers the times t for which (n-1)*unit <
// t-midnight <= n*unit. Midnight itself is slot 0.
func slotAt(unit time.Duration, t time.Time) slot {
	midnight := t.Truncate(oneDay)
	return slot{midnight.Unix() / int64(oneDay/time.Second), int64((t.Sub(midnight) + unit - 1) / unit)}
}

// end returns the first instant after the slot. The last slot of a day ends at midnight, regardless
// of the unit.
func (s slot) end(unit time.Duration) time.Time {
	return time.Unix(s.day*int64(oneDay/time.Second), 0).Add(min(time.Duration(s.n)*unit+1, oneDay))
}

func (s slot) String() string { return fmt.Sprintf("%d.%d", s.day, s.n) }

// Name returns the name of the file for an entry that is put at time t:
//
//	<prefix><day>.<slot><suffix>
//
// The day counts from 1970-01-01 UTC. The slot is the time since midnight divided by unit, rounded
// up. Slot 0 is exactly midnight, and slot 1 extends up to and including one unit. Neither number
// has leading zeros. As in Config, an empty suffix means DefaultSuffix and a unit of 0 means
// DefaultUnit. The unit must not be negative.
func Name(prefix, suffix string, unit time.Duration, t time.Time) string {
	return nameOf(prefix, cmp.Or(suffix, DefaultSuffix), slotAt(cmp.Or(unit, DefaultUnit), t), 1)
}

// nameOf is the name of the nth file of a slot, counted from 1.
func nameOf(prefix, suffix string, s slot, nth int) string {
	if nth == 1 {
		return prefix + s.String() + suffix
	}
	return fmt.Sprintf("%s%s~%d%s", prefix, s, nth, suffix)
}

// Parse returns the day and slot in a name from Name. It also accepts the numbered names that a
// Maker uses for further files of a slot, such as <prefix><day>.<slot>~2<suffix>. The error wraps
// ErrName.
func Parse(name, prefix, suffix string) (day, number int64, err error) {
	suffix = cmp.Or(suffix, DefaultSuffix)
	s := slot{}
	nth := 1
	numbers := strings.TrimSuffix(strings.TrimPrefix(name, prefix), suffix)
	_, _ = fmt.Sscanf(numbers, "%d.%d~%d", &s.day, &s.n, &nth) // the comparison below detects parse errors
	if s.n < 0 || nth < 1 || name != nameOf(prefix, suffix, s, nth) {
		return 0, 0, fmt.Errorf("%w: %q is not %s<day>.<slot>%s", ErrName, name, prefix, suffix)
	}
	return s.day, s.n, nil
}
