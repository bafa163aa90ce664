// Package heap tunes the garbage collector of a process that runs a node.
package heap
