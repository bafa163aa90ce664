// Package assess draws conclusions from the responses of a node: which sites have a problem, how far a rotation of
// the network key has come, which file is late, and whether a node may leave. It prints nothing.
package assess
