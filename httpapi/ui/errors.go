package ui

import "errors"

var (
	// ErrConfig is returned when a Config is invalid. The message lists every problem.
	ErrConfig = errors.New("relay picture: invalid configuration")
	// ErrClosed is returned when a viewer connects after Close.
	ErrClosed = errors.New("relay picture: closed")
	// ErrCrowded is returned when there are already MaxWatchers viewers. Retry later.
	ErrCrowded = errors.New("relay picture: too many viewers")
)
