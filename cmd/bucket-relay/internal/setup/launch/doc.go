// Package launch does the steps of init and join that need connections or processes. It verifies the servers of an
// invitation, and starts the node. Package setup writes the files.
package launch
