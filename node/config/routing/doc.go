// Package routing decides which clusters a file goes to, and which collectors within a cluster.
//
// [Rules] turn [FileFacts] into a [Decision], using either a list of [Rule] values, where the first
// match wins, or a single expression. [IsAll], [KeyOf] and [Prefer] implement the cluster modes.
// The package is pure: it uses no disk, clock or network.
package routing
