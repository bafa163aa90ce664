package fsm

import "time"

// FailoverNever is the value of [Cluster.FailoverAfter] that turns off fail-over of files in doubt,
// which are files that were sent but got no response.
//
// The value is one millisecond less than seven days, the largest failover_after that any release
// accepts. Every release can therefore store and replicate it. Releases up to 0.3.0 treat it as an
// ordinary duration, and fail over after seven days.
const FailoverNever = maxFailover - time.Millisecond

// NeverText is how configuration files, commands and the API spell [FailoverNever].
const NeverText = "never"

// FormatFailover returns a cluster's failover_after for display.
func FormatFailover(d time.Duration) string {
	if d == FailoverNever {
		return NeverText
	}
	return d.String()
}
