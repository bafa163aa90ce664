package setupcmd

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
)

// These notes explain the values whose meaning may surprise the operator.

const localTimeLayout = "Mon 15:04 MST"

// noteTimes explains each new send window and schedule in the time zone of now.
func noteTimes(w io.Writer, before, after config.Config, now time.Time) {
	for _, u := range after.Uploaders {
		old := uploaderAt(before, u.Dir())
		if !slices.Equal(u.SendWindow, old.SendWindow) {
			noteSendWindow(w, u, now)
		}
		if hasChanged := u.CronTime != old.CronTime || u.Watch != old.Watch; hasChanged && u.CronTime != config.DefaultCronTime {
			noteSchedule(w, u, now)
		}
	}
}

func noteSendWindow(w io.Writer, u config.Uploader, now time.Time) {
	windows, _ := sendwindow.Parse(u.SendWindow...) // the configuration is valid
	first, changes := windows.NextChange(now)
	if !changes {
		return
	}
	second, _ := windows.NextChange(first)
	format := "opens next on %s, and closes on %s"
	if windows.IsOpen(now) {
		format = "is open until %s, and opens again on %s"
	}
	when := fmt.Sprintf(format, first.In(now.Location()).Format(localTimeLayout), second.In(now.Location()).Format(localTimeLayout))
	if windows.UsesDefaultZone() {
		when += "; a window without a time zone is in UTC"
	}
	fmt.Fprintf(w, "note: the send window of %s %s\n", u.Dir(), when)
}

func noteSchedule(w io.Writer, u config.Uploader, now time.Time) {
	if schedule, err := config.ParseCron(u.CronTime); err == nil {
		next := schedule.Next(now).In(now.Location())
		fmt.Fprintf(w, "note: cron_time scans %s next on %s\n", u.Dir(), next.Format("Mon 2006-01-02 15:04 MST"))
	}
	if u.Watch {
		fmt.Fprintln(w, "note: cron_time alone holds no file back; to send only at certain hours, use send_window")
	}
}

// noteResolvedLinks names the directories whose paths contain a link. [spoolFlags.addTo] must have removed the options.
func (f *spoolFlags) noteResolvedLinks(w io.Writer) {
	for _, value := range slices.Concat(f.send, f.copy, f.collect) {
		_, typed, hasDir := strings.Cut(value, "=")
		path, err := setup.AbsolutePath(typed)
		if !hasDir || err != nil {
			continue
		}
		if resolved, err := setup.ResolveDir(path); err == nil && !strings.EqualFold(resolved, path) {
			fmt.Fprintf(w, "note: %s leads to %s; the node keeps using that directory if a link changes\n", typed, resolved)
		}
	}
}
