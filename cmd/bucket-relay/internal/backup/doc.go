// Package backup saves everything that the successor of a lost member needs, and restores it.
//
// [Collect] builds an [Archive] from a running member's files and a snapshot. [Archive.Restore] writes it to
// another machine, where the node then starts as the same member of the same network. The package neither
// contacts nor starts a node, and saves no files of outboxes and inboxes. It opens paths through package safepath.
//
// An archive is a tar file, compressed with gzip:
//
//	manifest.json   the [Manifest], with the owner and permissions of each path
//	network.snap    the table, as from 'bucket-relay snapshot save'
//	files/PATH      the content of each file in the manifest
//
// Subpackage restore returns a network to the state in a snapshot, and lets a new member continue a lost network.
package backup
