// Package device finds the devices that a path names, and explains why a user cannot use them.
//
// The sandbox of a service has a private /dev with only the standard entries, such as /dev/null. [Find] returns the
// [Selection] that the sandbox needs for a further device. [InText] extracts the paths from an argument of a command.
// [Selection.Check] tests the permissions from inside the service.
//
// The package only looks devices up. Opening one can have an effect, such as resetting the hardware at a serial port.
package device
