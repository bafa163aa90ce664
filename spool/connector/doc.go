// Package connector holds what `bucket-relay each` and `bucket-relay fetch` share. A connector is a process
// that connects an inbox or outbox to a command or a server. It communicates with the node only through files.
//
// A connector holds a [Lock] while it runs, and describes its state with [WriteReport], for example a
// [Blocker]. The node reads both. [Outbox] stages files and publishes them. [LoginWait] is the pause
// after a rejected login.
//
// No work may stay unfinished in silence. A [Tracker] reports the work in progress as an [Activity], and
// the node rates all unfinished work with [StatusByAge].
//
// The package defines no layout beyond the names of the lock file and of the Activity.
//
// Subpackages each and fetch implement the two commands, and remote connects them to S3 and SFTP servers.
// Subpackage cache is for `bucket-relay work`, whose `each` shares the process of its node.
package connector
