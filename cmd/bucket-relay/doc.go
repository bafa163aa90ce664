// Command bucket-relay moves files between services without losing any. One binary provides:
//
//   - the node (start)
//   - the setup of a new member or site (init, invite, join; see package setup)
//   - tools that explain a configuration before it is used (check, route)
//   - a converter for configurations of bucket-relay for Node.js (import; see package importer)
//   - a benchmark of the local machine (bench; see package bench)
//   - offline tools for a stopped network (snapshot inspect, recover)
//   - a writer that collects lines into files in an outbox (bucket)
//   - a consumer that runs a command for each file of an inbox (each)
//   - client commands for a running node (most others)
//
// Each command is a value with a function that reads or requests data and prints it. See command.go
// for how to add one, and package console for output formatting. The node's behavior belongs in
// package node and the wire protocol in package httpapi.
//
// The commands members and health show the state of a network, and clusters and collectors show its
// table. The commands cluster, drain, leave, remove, leader and snapshot administer it through any
// node. A node of a static network rejects them and gives the reason.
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
