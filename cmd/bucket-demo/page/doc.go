// Package page is the demo's web page. It shows a live chart of the reports that passed through
// the relay, above a live diagram of the relay. The chart, the diagram and most styles are those of
// the node's own page, which [Relay] serves.
//
// [Handler] serves the static files, and [Points] streams the chart's data. The page expects these
// routes on one origin:
//
//	/               Handler
//	/events         Points
//	/relay/         Relay, below http.StripPrefix
//
// The page loads nothing from other origins, and its Content-Security-Policy enforces that.
//
// # The event stream
//
//	event: clock    {"now":"2026-11-26T06:45:02Z","silent_s":0.4}
//	event: points   [{"host":…,"seq":…,"time":…,"load":[…]},…]      oldest first
//
// Both events are sent on connection, after each new report, and after ten seconds without a
// report. silent_s is the time in seconds since the last report arrived, or -1 before the first.
package page
