// Package setup prepares a machine to run a node. It implements the commands init, invite, join, add,
// close and grant.
//
// An [Invitation] holds everything that a new node must know about its network. A [Plan] adds the
// choices that belong to the machine. [Plan.Apply] creates these files and directories:
//
//	/etc/bucket-relay/relay.yaml    the configuration; the node's group may read it
//	/etc/bucket-relay/token         a site's token; only the node's user may read it
//	/etc/bucket-relay/network.key   a member's network key; only the node's user may read it
//	/srv/relay/out/CLUSTER          one outbox for each cluster that the node sends to
//	/srv/relay/in/CLUSTER           one inbox for each cluster that the node collects for
//	/etc/systemd/system/bucket-relay.service.d/50-setup.conf
//	                                opens the directories outside /srv for the service
//
// A plan may name other directories. Their owners and the node's user then get access to each other's
// files through POSIX ACLs. [Share] does the same for any user.
//
// [Inspect] reads a configured node, whose directories can be added, changed or closed. Like a plan, that results
// in a [Change], which does all writes and can undo them.
//
// The package opens no connections and starts no node. Subpackage launch does both for init and join.
// Subpackage instance installs each and fetch as services, and rotation changes the file of network keys.
//
// # Terms
//
// A drop-in is a file that adds settings to a systemd unit, such as 50-setup.conf above.
//
// The permit is a flag file in the data directory, may-bootstrap. It lets the first member form a new network, and the
// member then removes it.
//
// The record of a copied directory is the log of package copydir, which lists the files that were sent or skipped.
//
// A managed outbox or inbox has no entry in the configuration. A site derives it from its token.
//
// The centre is the member from which an operator manages the sites.
package setup
