// Package manager runs the demo's nodes and services on one machine. It starts the processes in
// order, restarts them after a crash, and keeps their recent output. It can also merge all output
// into one log, with the process name before each line.
//
// [Manager] owns the processes. [Spec] describes how to run a process, and [Process] is its
// current status. [Client] calls [Manager.Handler] from another process.
//
// # Process states
//
//	           start                    stop
//	stopped ──────────▶ running ──────────────────▶ stopping ──▶ stopped
//	                     │   ▲                       SIGTERM to the process,
//	        exit or kill │   │  after a delay        SIGKILL after StopTimeout
//	                     ▼   │
//	                    waiting ──────────────────▶ stopped
//	                                    stop
//
// Each process has its own process group. When the process exits for any reason, the rest of its
// group is killed, so that its ports are free for the restart. On Linux the processes, but not
// their children, also die when the manager is killed.
//
// # HTTP API
//
//	GET  /processes                         {"processes":[{"name":"n1","state":"running",…}]}
//	GET  /processes/n1                      {"name":"n1",…}
//	POST /processes/n1/stop                 also start, restart and kill; the name may be "all";
//	                                        returns the new status of the named processes
//	GET  /processes/n1/log?follow=1         also stdout, stderr; text/plain
//
// Errors are problem documents with title, status and detail. The handler has no access control.
// The caller must listen only on loopback and reject requests from web pages.
//
// # What it does not do
//
// The manager is only for demonstrations. It keeps no state on disk, limits no resources and has
// no authentication. Use systemd in production.
package manager
