package spool

import "strings"

// RemedyError is an error that says what an operator must do about it. A status report shows the
// cause and the remedy separately.
type RemedyError struct {
	Err    error
	Remedy string
}

// Error returns the cause and the remedy, separated by a semicolon.
func (e *RemedyError) Error() string { return e.Err.Error() + "; " + e.Remedy }

// Unwrap returns the cause.
func (e *RemedyError) Unwrap() error { return e.Err }

// WithoutRemedy removes what Error has appended from the message of an error that wraps e.
func (e *RemedyError) WithoutRemedy(text string) string {
	return strings.Replace(text, "; "+e.Remedy, "", 1)
}
