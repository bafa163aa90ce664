// Package remote is what `bucket-relay each --to` and `bucket-relay fetch` know about a partner's server.
//
// A [Destination] stores files on a server, and a [Source] lists, reads and removes them. Both report
// a [Failure], whose [Cause] says whether one file or all files must wait. [Dial] opens their TCP connections.
//
// The package knows no protocol. The subpackages s3 and sftp implement both interfaces, and remotetest
// starts servers for their tests.
package remote
