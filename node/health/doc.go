// Package health says which part of a node a condition affects.
//
// An [Issue] is a [spool.Condition] that is not ok, together with its [Subject]: the node, an outbox,
// an inbox, a queue, or a part of the network. A subject's status comes from its [Worst] issue.
//
// The package detects nothing. The parts of a node create the issues, and package status collects them.
package health
