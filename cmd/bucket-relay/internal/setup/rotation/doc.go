// Package rotation changes the key file of the node on this machine, for the commands `key add` and `key remove`.
//
// [Open] reads the key file and asks the node about the network. [Node.PlanAdd] and [Node.PlanRemove] check a change
// without making it. [Node.Apply] replaces the file atomically, reloads the node, and restores the file unless the node
// confirms the change. Each step is safe to repeat, also after a crash between the write and the reload.
//
// The checks here protect the file. The node has its own guard for the network keys in effect, in node/reload.go.
package rotation
