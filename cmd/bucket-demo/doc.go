// Command bucket-demo demonstrates Bucket-Relay on one machine. It runs four small services that
// exchange files through a network of three nodes.
//
//	sensor ─HTTP─▶ gateway ─file─▶ relay ─▶ visualize ─file─▶ relay ─▶ archive
//
// The sensor reports the machine's load every second. The gateway writes the reports to one file
// per second. Visualize shows the last 100 reports as a chart, next to a diagram of the relay, and
// forwards the files. The archive appends them to warehouse/YYYY-MM-DD.
//
// Each service is one file that you can copy as a template:
//
//	sensor.go     sends HTTP requests; does not use the relay
//	gateway.go    writes files to outboxes with package spool/bucket
//	visualize.go  reads files from inboxes and moves them to outboxes
//	archive.go    reads files from inboxes and stores their content
//	inbox.go      shared code: consumes the files in an inbox
//	relay.go      shared code: tracks which nodes are available
//
// A service shares a directory with each node that it uses: DIR/out is an outbox of the node, and
// DIR/in is an inbox. With several nodes, a service survives the failure of one node. The gateway
// writes to the outbox of a responding node, and a cluster in mode one sends each file to one
// working collector.
//
// The container demo also has a site without an inbound route. proxy.go is its only way out.
//
// The up command creates the directories and configuration files, and runs the nodes and services
// with package manager. It prints the URLs and then only process events. The commands status,
// start, stop, restart, kill and logs are clients of the manager. Package page is the web page that
// visualize serves.
//
// The inboxes have `acknowledge: processed`, so a sender retains each file until the next service has
// removed it. The destroy command shows the effect: it deletes a node that holds unread files.
//
// Unlike cmd/bucket-relay, this command contains application logic and goroutines. The demo is an
// application of the relay, not a part of it.
package main
