package cli

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
)

// TimeHelp explains the values of --since and --until in a command's help.
const TimeHelp = `A time is a date (2026-07-01), a date with a time (2026-07-01 14:30), or an age
(90m, 36h, 7d). Dates and times are in UTC, unless a time zone follows, as in
'2026-07-01 Europe/Berlin', or they have an offset, as in RFC 3339. A date means
its first moment, so --until 2026-07-02 ends with the last moment of 1 July.`

// PeriodFlags adds --since and --until. The returned function parses them; an absent flag yields the
// zero time.
func PeriodFlags(cmd *cobra.Command, what string) func() (since, until time.Time, err error) {
	cmd.Flags().String("since", "", "select files "+what+" at or after this `time`")
	cmd.Flags().String("until", "", "select files "+what+" before this `time`")
	NoCompletion(cmd, "since", "until")
	return func() (since, until time.Time, err error) {
		now := time.Now()
		for flag, to := range map[string]*time.Time{"since": &since, "until": &until} {
			if f := cmd.Flag(flag); f.Changed {
				if *to, err = ParseTime(f.Value.String(), now); err != nil {
					return since, until, Usage(fmt.Errorf("--%s %q: %w", flag, f.Value, err))
				}
			}
		}
		return since, until, nil
	}
}

// ParseTime reads a time as TimeHelp describes it.
func ParseTime(text string, now time.Time) (time.Time, error) {
	if days, ok := strings.CutSuffix(text, "d"); ok {
		if n, err := strconv.ParseUint(days, 10, 16); err == nil { // 16 bits of days cannot overflow a Duration
			return now.Add(-time.Duration(n) * 24 * time.Hour), nil
		}
	}
	if age, err := time.ParseDuration(text); err == nil {
		return now.Add(-age.Abs()), nil
	}
	zone := time.UTC
	if i := strings.LastIndexByte(text, ' '); i > 0 && i+1 < len(text) && text[0] <= '9' && text[i+1] > '9' {
		var err error
		if zone, err = sendwindow.LoadZone(text[i+1:]); err != nil {
			return time.Time{}, err
		}
		text = text[:i]
	}
	cause := "want a date such as 2026-07-01, a time such as '2026-07-01 14:30', or an age such as 36h or 7d"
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
