package device

import "errors"

// The errors of [Find].
var (
	// ErrOrdinary is returned when a path needs no device settings. It leads out of /dev, or to a standard entry.
	ErrOrdinary = errors.New("is an ordinary path")
	// ErrMissing is returned when a path below /dev does not exist, or has no device.
	ErrMissing = errors.New("names no device")
	// ErrAll is returned for /dev itself, and for a pattern such as /dev/*.
	ErrAll = errors.New("would open all devices")
)
