// Command bucket-relay moves files between services without losing any. One binary is the node, its setup, the
// programs that run beside it, and the client of its admin API.
//
// This package only assembles the commands. Each package in internal/commands has the flags, help and output of
// the commands for one subject, and imports no other such package. See package cli for how to add a command. The
// other packages in internal make the decisions that need no node of their own.
//
// Tests that run a command line are in this package, so that the whole program is linked only once.
// Subpackage systemtest tests the built program, windowstest tests it under Wine, and modeltest tests recovery in
// simulated time.
//
// # Exit codes
//
//	0  success
//	1  failure, with the reason on standard error; status and health also
//	   return 1 when the node is not ready or the network is unhealthy
//	2  usage error: unknown flags, wrong arguments or an invalid configuration
//
// status --check has the exit codes of a Nagios plugin instead.
//
// Results go to standard output and everything else to standard error. Client commands accept
// --addr (BUCKET_RELAY_ADDR) and --json.
package main
