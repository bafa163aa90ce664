package fsm

import "time"

// The values of [Cluster.FailoverAfter] with a special meaning. The setting says how long a file in doubt (sent, but
// without a response) waits for its collector before it is sent to another one. It applies to ModeOne and ModeKey.
const (
	// DefaultFailoverAfter is stored for a cluster whose operator has chosen nothing; see [FailoverFor]. Releases
	// before 0.13.0 have stored a chosen 30s in the same way.
	DefaultFailoverAfter = 30 * time.Second
	// FailoverNever turns off fail-over of files in doubt. It is one millisecond less than seven days, the largest
	// failover_after that Apply accepts.
	FailoverNever = maxFailover - time.Millisecond

	// chosenDefault is stored for an operator's choice of 30s.
	chosenDefault = DefaultFailoverAfter + time.Millisecond
)

// NeverText is how configuration files, commands and the API spell [FailoverNever].
const NeverText = "never"

// ChosenFailover returns the value to store for a duration that an operator has chosen. It is never the default.
func ChosenFailover(d time.Duration) time.Duration {
	if d.Truncate(time.Millisecond) == DefaultFailoverAfter {
		return chosenDefault
	}
	return d
}

// FailoverFor returns how long a file in doubt waits for an inbox, given the setting of its cluster. By default, it
// fails over only from an inbox with acknowledge: processed, whose consumer can recognize a repeat by the file's id.
func FailoverFor(setting time.Duration, isProcessed bool) time.Duration {
	if setting == DefaultFailoverAfter && !isProcessed {
		return FailoverNever
	}
	return setting
}

// FormatFailover returns a cluster's failover_after as a command spells it.
func FormatFailover(d time.Duration) string {
	switch d {
	case FailoverNever:
		return NeverText
	case DefaultFailoverAfter:
		return "default"
	case chosenDefault:
		return DefaultFailoverAfter.String()
	}
	return d.String()
}
