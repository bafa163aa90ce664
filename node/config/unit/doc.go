// Package unit tells how the systemd service sees the file system.
//
// The service's sandbox hides some directories and makes most others read-only, whatever their permissions are.
// A command outside the service learns that from the unit's files, with [Read]. The node itself asks
// [HiddenFromSelf]. The package changes nothing.
package unit
