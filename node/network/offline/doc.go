// Package offline implements the commands that work on a node's files while no node uses them.
//
//   - [Recover] makes a stopped member the only voter after its network has lost its quorum.
//   - [InspectSnapshot] verifies a saved snapshot and lists its content.
//   - [UnpackOutbox] moves queued files back into the outbox directory.
//
// A running node uses nothing from this package.
package offline
