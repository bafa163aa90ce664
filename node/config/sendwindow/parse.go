package sendwindow

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// maxWindows limits the ranges of times in one setting, because the time to find the next change grows with
// the square of their number. It allows a separate range for each hour of the week.
const maxWindows = 200

// ErrTooMany is returned by [Parse] if the texts together have too many ranges of times.
var ErrTooMany = fmt.Errorf("has more than %d windows", maxWindows)

// Parse reads one text per entry of send_window. No texts mean that sending is always allowed.
//
// A text has up to three parts, in this order: weekdays such as "Mon-Fri,Sun", times such as
// "12:00-13:00,22:00-06:00", and a time zone. It needs weekdays or times. The defaults are every
// day, the whole day and UTC. A window that crosses midnight belongs to the day on which it opens.
func Parse(texts ...string) (Windows, error) {
	var all Windows
	for _, text := range texts {
		ws, err := parseEntry(text)
		if errors.Is(err, ErrTooMany) || len(all.windows)+len(ws) > maxWindows {
			return Windows{}, ErrTooMany
		}
		if err != nil {
			return Windows{}, fmt.Errorf("%.100q: %w", text, err)
		}
		all.windows = append(all.windows, ws...)
	}
	all.text = strings.Join(texts, "; ")
	return all, nil
}

// spacedSeparator matches a comma or a dash with the spaces around it.
var spacedSeparator = regexp.MustCompile(`\s*([,-])\s*`)

// timesThenWeekday matches the place where a second window begins in one text.
var timesThenWeekday = regexp.MustCompile(`(?i):\d\d(\s+[\w/]+)?\s*[,;]\s*(mon|tue|wed|thu|fri|sat|sun)`)

func parseEntry(text string) (ws []window, err error) {
	fields := strings.Fields(spacedSeparator.ReplaceAllString(text, "$1"))
	if len(fields) == 0 {
		return nil, errors.New("the window is empty")
	}
	if timesThenWeekday.MatchString(text) {
		return nil, errors.New("each set of weekdays needs its own entry in a list, as in ['Mon 22:00-06:00', 'Tue 10:00-11:00']")
	}
	days := everyDay
	times := "00:00-24:00"
	zone := time.UTC
	if !startsWithDigit(fields[0]) {
		if days, err = parseDays(fields[0]); err != nil {
			return nil, err
		}
		fields = fields[1:]
	}
	if len(fields) > 0 && startsWithDigit(fields[0]) {
		times = fields[0]
		fields = fields[1:]
	}
	if len(fields) > 1 {
		return nil, errors.New("too many parts: the order is weekdays, times, time zone, and commas separate several weekdays or times")
	}
	if len(fields) == 1 {
		if _, err := parseDays(fields[0]); err == nil {
			return nil, errors.New("the weekdays must come first, separated by commas")
		}
		if zone, err = LoadZone(fields[0]); err != nil {
			return nil, err
		}
	}
	if strings.Count(times, ",") >= maxWindows {
		return nil, ErrTooMany
	}
	for span := range strings.SplitSeq(times, ",") {
		w := window{days: days, zone: zone, namesZone: len(fields) == 1}
		w.opens, w.closes, err = parseSpan(span)
		if err != nil {
			return nil, err
		}
		ws = append(ws, w)
	}
	return ws, nil
}

func startsWithDigit(s string) bool { return s[0] >= '0' && s[0] <= '9' }

// parseDays reads a list of weekdays and ranges. A range may wrap around, as in Fri-Mon.
func parseDays(list string) (days weekdays, err error) {
	for item := range strings.SplitSeq(list, ",") {
		from, to, isRange := strings.Cut(item, "-")
		if !isRange {
			to = from
		}
		first, err := parseDay(from)
		if err != nil {
			return 0, err
		}
		last, err := parseDay(to)
		if err != nil {
			return 0, err
		}
		for days |= 1 << last; first != last; first = (first + 1) % 7 {
			days |= 1 << first
		}
	}
	return days, nil
}

func parseDay(name string) (time.Weekday, error) {
	for day := time.Sunday; day <= time.Saturday; day++ {
		if strings.EqualFold(name, day.String()) || strings.EqualFold(name, day.String()[:3]) {
			return day, nil
		}
	}
	return 0, fmt.Errorf("%.40q is not a weekday: use Mon, Tue, Wed, Thu, Fri, Sat or Sun", name)
}

// parseSpan reads "22:00-06:00" as minutes after midnight.
func parseSpan(span string) (opens, closes int, err error) {
	from, to, ok := strings.Cut(span, "-")
	if !ok {
		return 0, 0, fmt.Errorf("%.40q is not a range of times such as 22:00-06:00", span)
	}
	if opens, err = parseClock(from); err != nil {
		return 0, 0, err
	}
	if closes, err = parseClock(to); err != nil {
		return 0, 0, err
	}
	switch {
	case opens == minutesPerDay:
		return 0, 0, errors.New("a window cannot open at 24:00: use 00:00")
	case opens == closes:
		return 0, 0, fmt.Errorf("%s opens and closes at the same time: use 00:00-24:00 for the whole day", span)
	}
	return opens, closes, nil
}

func parseClock(text string) (minutes int, err error) {
	hh, mm, _ := strings.Cut(text, ":")
	hour, hourErr := strconv.ParseUint(hh, 10, 8)
	minute, minuteErr := strconv.ParseUint(mm, 10, 8)
	minutes = int(hour*60 + minute)
	isWellFormed := hourErr == nil && minuteErr == nil && len(mm) == 2
	if !isWellFormed || minute > 59 || minutes > minutesPerDay {
		return 0, fmt.Errorf("%.40q is not a time between 00:00 and 24:00", text)
	}
	return minutes, nil
}
