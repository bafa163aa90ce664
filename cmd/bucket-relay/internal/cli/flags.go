package cli

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// CollectorHelp ends the help of each command that takes a collector.
const CollectorHelp = `Give an inbox by its node, such as shop-4, or as CLUSTER@NODE, or by its id.`

// WideFlag adds --wide to a command whose table names collectors.
func WideFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("wide", false, "also show the ids of inboxes")
}

// InboxOptionsHelp explains the options of --collect.
const InboxOptionsHelp = `Options of an inbox follow the value of --collect, as in orders,by-sender:
  processed  senders keep each file until the consumer has finished with it
  worker     like processed, and the inboxes share the files by load
  by-sender  each sender has a directory, as in shop-3/sales.csv
  replace    a new file overwrites any file of its name, even another sender's
  results    a moved file's job fails if its result would get a name with ~2`

// SendOptionsHelp explains the options of --send that the centre can choose.
const SendOptionsHelp = `Options of a site's outbox follow the value of --send, as in sales,rate=1MB/s:
  ordered            deliver the files in the order in which they were completed
  rate=RATE          send at most this many bytes, such as 200KB/s
  send_window=TIMES  send only then, as in 'sales,send_window="Sat,Sun Local"'
  keep=TIME          archive the sent files for this long, such as 7d, for resend`

// groupAnnotation has the title of a flag's group. On a command it has all titles, one on each line.
const groupAnnotation = "flag_group"

// GroupFlags lists flags under a title of their own in the help. The groups follow the other flags, in the order
// of the calls. It panics if a flag does not exist, which the tests would catch.
func GroupFlags(cmd *cobra.Command, title string, flags ...string) {
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[groupAnnotation] += "\n" + title
	for _, flag := range flags {
		if err := cmd.Flags().SetAnnotation(flag, groupAnnotation, []string{title}); err != nil {
			panic(err)
		}
	}
}

// AddFlagGroup adds a set of flags to a command, as one group.
func AddFlagGroup(cmd *cobra.Command, title string, set *pflag.FlagSet) {
	var names []string
	set.VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	cmd.Flags().AddFlagSet(set)
	GroupFlags(cmd, title, names...)
}

// FlagUsages returns the help for the flags of a command.
func FlagUsages(cmd *cobra.Command) string {
	var text strings.Builder
	for title := range strings.SplitSeq(cmd.Annotations[groupAnnotation], "\n") { // the first title is empty
		group := pflag.NewFlagSet(title, pflag.ContinueOnError)
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if strings.Join(f.Annotations[groupAnnotation], "") == title {
				group.AddFlag(f)
			}
		})
		if title != "" {
			text.WriteString("\n" + title + ":\n")
		}
		text.WriteString(group.FlagUsages())
	}
	return text.String()
}

// duration is the value of a flag that accepts Go's durations and whole days, such as 2d.
type duration time.Duration

// DurationFlag adds such a flag.
func DurationFlag(cmd *cobra.Command, name string, value time.Duration, usage string) *time.Duration {
	DurationVar(cmd, &value, name, value, usage)
	return &value
}

// DurationVar is like DurationFlag for an existing variable.
func DurationVar(cmd *cobra.Command, to *time.Duration, name string, value time.Duration, usage string) {
	*to = value
	cmd.Flags().Var((*duration)(to), name, usage)
}

// Set implements pflag.Value.
func (d *duration) Set(text string) error {
	parsed, err := httpapi.ParseDuration(text)
	if err != nil {
		return errors.New("want a duration with a unit, such as 30s, 5m, 12h or 2d")
	}
	*d = duration(parsed)
	return nil
}

// String implements pflag.Value. It returns 0 without a unit, so that the help omits that default.
func (d *duration) String() string {
	if *d == 0 {
		return "0"
	}
	return message.Duration(time.Duration(*d))
}

// Type implements pflag.Value.
func (*duration) Type() string { return "duration" }

// TimeHelp explains the values of --since and --until in a command's help.
const TimeHelp = `A time is a date (2026-07-01), a date with a time (2026-07-01 14:30), today,
yesterday, or an age (90m, 36h, 7d). A day means its first moment. Times are in
UTC, unless a time zone follows, as in 'today Local' or 'today Europe/Berlin'.`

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
