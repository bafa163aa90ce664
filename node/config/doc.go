// Package config builds a validated [Config] from a file, the environment and flags.
//
// [Load] reports all problems at once as [Problems], each with its position and a remedy. [Explain]
// and [RunTests] evaluate the routing rules without sending files. [InForce] determines which
// changes a running node can apply.
//
// Each section of the configuration is in one Go file, with its type, settings, defaults and
// validation: network.go, uploader.go, collector.go, clusters.go, alerts.go for notify and expect,
// and explain.go for tests. config.go has the top-level settings and starts the validation, and
// static.go reads the table of a static network.
//
// managed.go adds the outboxes and inboxes that a site derives from its token. addresses.go checks the
// listeners, and chooses the addresses of a member that joins other machines. dirs.go checks the
// directories, and platform.go rejects what a file system or Windows cannot support.
//
// The package starts no part of a node and writes no files, apart from a temporary file with which
// it tests an archive on a network or FUSE file system. It runs no program but the name service's, and opens
// no port.
//
// Subpackage routing evaluates the rules, and sendwindow computes when an uploader may send. Subpackage edit
// changes a configuration file, and preflight tests whether a valid configuration can run on this machine.
package config
