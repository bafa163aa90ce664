// Package sendwindow parses the setting send_window and computes when an uploader may send.
//
// [Parse] reads texts such as "Mon-Fri 22:00-06:00 Europe/Berlin" into [Windows]. Sending is allowed
// while any window is open. The package reads no clock; package delivery applies the result.
//
// A window is open whenever the clocks of its time zone show a time inside it. When daylight saving
// time begins, the skipped times do not occur. When it ends, the repeated times count twice.
//
// The package embeds the time zone database, because the container image has none. The system's
// database takes precedence where it exists.
package sendwindow
