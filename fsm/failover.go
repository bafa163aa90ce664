package fsm

import "time"

// FailoverNever is the value of [Cluster.FailoverAfter] that turns off fail-over of files in doubt.
//
// It is one millisecond less than the largest span that the table accepts. Every release can
// therefore store and replicate it. A release that does not know its meaning fails over after
// seven days, which is the closest that it can get.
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
