package console

import (
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/dustin/go-humanize"

	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Printable escapes invisible characters, including newlines and direction marks, and invalid UTF-8.
// Use it for a name within a line.
func Printable(s string) string {
	if utf8.ValidString(s) && strings.IndexFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) < 0 {
		return s
	}
	quoted := fmt.Sprintf("%q", s)
	return quoted[1 : len(quoted)-1]
}

// Count formats a count with its noun: "1 file", "12 files".
func Count(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// Bytes formats a size: "812 B", "1.2 GiB", "20 GiB".
func Bytes(n int64) string { return humanize.IBytes(uint64(max(n, 0))) }

// Age formats a duration in at most two units: "4s", "3m12s", "2h", "3d4h". From 10 days on, it rounds to days.
func Age(d time.Duration) string {
	d = d.Round(time.Second)
	const day = 24 * time.Hour
	switch {
	case d < time.Hour:
		return message.Duration(max(d, 0))
	case d < day:
		return message.Duration(d.Truncate(time.Minute))
	case d < 10*day && d%day >= time.Hour:
		return fmt.Sprintf("%dd%dh", d/day, d%day/time.Hour)
	}
	return fmt.Sprintf("%dd", d.Round(day)/day)
}

// Took formats an elapsed time: "4ms", "1.2s", "3m12s".
func Took(d time.Duration) string {
	switch {
	case d < time.Second:
		return d.Round(time.Millisecond).String()
	case d < time.Minute:
		return fmt.Sprintf("%.1fs", d.Seconds())
	}
	return Age(d)
}

// Seconds converts a number of seconds from a JSON document to a duration.
func Seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }
