// Package sidecarcmd has the commands that run beside a node, and fill an outbox or empty an inbox: bucket, fetch and
// each.
package sidecarcmd
