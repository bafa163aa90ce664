// Package selftest checks whether a machine behaves as a node needs. [Run] returns a [Report].
//
// The checks call the node's own code for disks, spools and the service, so a pass applies to the product. They
// imitate other programs with package os. They write only to new directories, and only read the service's state.
//
// Wine accepts some calls that Windows refuses. Under Wine, such a check can fail or be skipped, but never passes.
package selftest
