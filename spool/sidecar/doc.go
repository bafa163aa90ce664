// Package sidecar holds what `bucket-relay each` and `bucket-relay fetch` share. A sidecar is a process
// that works in an inbox or outbox beside the node, and communicates with the node only through files.
//
// A sidecar holds a [Lock] while it runs, and describes its state with [WriteReport], for example a
// [Blocker]. The node reads both. [Outbox] stages files and publishes them. [LoginWait] is the pause
// after a rejected login.
//
// The package defines no layout beyond the name of the lock file.
package sidecar
