package httpapi

import "strings"

// This file reads a reason whose form is a released format, because `bucket-relay each` stores it.

// WithoutOutput returns the dead letter without anything that a command of 'bucket-relay each'
// printed. That output may quote the file, so only callers with [RightOperate] may see it.
func (d DeadFile) WithoutOutput() DeadFile {
	if d.Output == "" {
		return d
	}
	// The reason is "<cause>: <last line printed>". Only the cause "signal: <name>" has a colon.
	rest, _ := strings.CutPrefix(d.Reason, "signal: ")
	if at := strings.Index(rest, ": "); at >= 0 {
		d.Reason = d.Reason[:len(d.Reason)-len(rest)+at]
	}
	d.Output = ""
	return d
}
