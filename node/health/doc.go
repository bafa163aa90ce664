// Package health collects the conditions of a node's parts and writes them to the log.
//
// An [Issue] is a [spool.Condition] that is not ok, together with its [Subject]: the node, an outbox,
// an inbox or a queue. A subject's status comes from its [Worst] issue. A [Log] reports each
// cause once, then hourly, and once more when it ends.
//
// The package detects nothing. Packages sending, receiving and report create the issues.
package health
