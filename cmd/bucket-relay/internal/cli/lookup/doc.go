// Package lookup resolves the names that an operator types to collectors, queues and nodes, and completes them in a
// shell.
package lookup
