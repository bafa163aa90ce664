package spool

import "slices"

// Severity says how a problem alerts an operator. Its values appear in JSON and in metric labels.
//
// The commands, the page, the metrics and the log show a problem of every severity. The severity decides only whether
// the problem also raises an alarm: a failing exit code, a webhook and a Prometheus alert.
type Severity string

// The severities, from lowest to highest.
const (
	SeverityAdvice   Severity = "advice"   // nothing has failed; no status changes, and no alarm is raised
	SeverityNotice   Severity = "notice"   // the status is waiting, and no alarm is raised
	SeverityWarning  Severity = "warning"  // work continues, but a further failure would stop it
	SeverityCritical Severity = "critical" // the status is stuck
)

// Compare returns a positive number if s is higher than other. An unknown severity is the lowest.
func (s Severity) Compare(other Severity) int {
	order := []Severity{SeverityAdvice, SeverityNotice, SeverityWarning, SeverityCritical}
	return slices.Index(order, s) - slices.Index(order, other)
}

// IsAlarm reports whether a problem of this severity raises an alarm.
func (s Severity) IsAlarm() bool { return s.Compare(SeverityWarning) >= 0 }

// Severity returns the severity of a problem. A stuck condition is always critical, and the [Policy] of its code decides
// for a waiting one.
func (c Condition) Severity() Severity {
	if c.Status == StatusStuck {
		return SeverityCritical
	}
	return c.Code.Policy().Waiting
}
