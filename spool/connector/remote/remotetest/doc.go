// Package remotetest starts servers on loopback for the tests of `bucket-relay each --to` and `bucket-relay fetch`.
//
// [FakeS3] and [FakeSFTP] need only Go. [Versity], [OpenSSH] and [ProFTPD] start the real programs. They put the
// test into the full tier, and skip it unless the environment names the program. Every [Server] keeps its files in a
// local directory, and is reached through a [Proxy] that can break its connections.
//
// [WithdrawingSFTP] and [ConsumingSFTP] hand out each file once. [HangingSFTP] and [HangingS3] stop working but keep
// their connections alive.
//
// Starting an S3 server replaces the AWS variables of the process, so that no test can use the
// credentials or the endpoint of the person who runs it.
package remotetest
