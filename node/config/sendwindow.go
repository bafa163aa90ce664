package config

import (
	"errors"
	"fmt"

	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
)

// sendWindow reads one window or a list of windows.
func (f fileReader) sendWindow(to *[]string) decodeFunc {
	return f.oneOrList(func(n ast.Node, path string) {
		if text, ok := f.str(n, path); ok {
			*to = append(*to, text)
		}
	})
}

func (u Uploader) checkSendWindow(k checker) {
	if _, err := sendwindow.Parse(u.SendWindow...); errors.Is(err, sendwindow.ErrTooMany) {
		k.problem("send_window", "merge adjacent times, and name several weekdays in one window, as in 'Mon-Fri 22:00-06:00'", "send_window %v", err)
		return
	}
	for _, text := range u.SendWindow {
		if _, err := sendwindow.Parse(text); err != nil {
			k.problem("send_window", "use optional weekdays, times and a time zone, such as 'Mon-Fri 22:00-06:00 Europe/Berlin'", "send_window %v", err)
		}
	}
}

// sendWindowWarnings warns about a forgotten time zone, and about files that would expire while they
// wait for a window.
func (c Config) sendWindowWarnings(ps *Problems) {
	for i, u := range c.Uploaders {
		windows, err := sendwindow.Parse(u.SendWindow...)
		if err != nil {
			continue // checkSendWindow reports it
		}
		k := c.checker(ps, fmt.Sprintf("uploaders[%d]", i))
		if windows.LacksZone() {
			k.problem("send_window", "end each entry with its time zone, and put an entry that contains a comma in quotes",
				"send_window has an entry without a time zone, which is in UTC unlike the others")
		}
		if gap := windows.LongestGap(cronEpoch); u.MaxAge != 0 && u.MaxAge <= gap {
			k.problem("max_age", "raise max_age, or remove it",
				"max_age is %s but send_window is closed for up to %s, so waiting files can become dead letters without an attempt", u.MaxAge, gap)
		}
	}
}
