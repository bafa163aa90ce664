// Package diskguard protects a node from the disks under its outboxes and inboxes. A disk may hang, be
// full, or not be mounted yet.
//
// A system call on a hung disk cannot be interrupted. Callers therefore access each outbox and inbox
// in a separate goroutine and stop waiting for it after a timeout; see [Task] and [UnlessStalled].
// [Mounts] distinguishes an unmounted file system from a new directory, and [Confirm] overrules it.
// [SpaceAt] samples free space. [Explain] turns a disk error into a condition with a remedy.
//
// The files themselves belong to package spool.
package diskguard
