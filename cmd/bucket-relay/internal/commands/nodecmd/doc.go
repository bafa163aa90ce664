// Package nodecmd has the commands that run a node or work on its configuration: start, reload, check, route, notify,
// import and bench.
package nodecmd
