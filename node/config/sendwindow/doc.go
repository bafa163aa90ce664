// Package sendwindow parses the setting send_window and computes when an uploader may send.
//
// [Parse] reads texts such as "Mon-Fri 22:00-06:00 Europe/Berlin" into [Windows]. Sending is allowed
// while any window is open. The package reads no clock; package delivery applies the result.
//
// A window is open whenever the clocks of its time zone show a time inside it. When daylight saving
// time begins, the skipped times do not occur. When it ends, the repeated times count twice.
//
// [Windows.Recent] returns single periods, for the setting expect.
//
// [LoadZone] finds the time zones of all settings. The machine's time zone database takes precedence. For
// machines without one, the package embeds a copy. It does not use time/tzdata, whose zones are as old as
// the major release of Go.
package sendwindow
