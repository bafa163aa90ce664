package cli

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
)

// TimeHelp explains the values of --since and --until in a command's help.
const TimeHelp = `A time is a date (2026-07-01), a date with a time (2026-07-01 14:30), today,
yesterday, or an age (90m, 36h, 7d). Days and times are in UTC, unless a time
zone follows, as in '2026-07-01 Europe/Berlin' or 'today Local', or they have an
offset, as in RFC 3339. A day means its first moment, so --until 2026-07-02 ends
with the last moment of 1 July.`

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
				*to, err = ParseTime(f.Value.String(), now)
				if err != nil {
					return since, until, Usage(fmt.Errorf("--%s %q: %w", flag, f.Value, err))
				}
			}
		}
		return since, until, nil
	}
}

// ParseTime reads a time as TimeHelp describes it.
func ParseTime(text string, now time.Time) (time.Time, error) {
	return httpapi.ParseTime(text, now, sendwindow.LoadZone)
}
