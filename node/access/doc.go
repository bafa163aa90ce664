// Package access decides who may do what on a node, and proves the node's identity to other nodes.
//
// A [Control] holds the node's credentials. A node has one of three kinds:
//
//   - In an open network it has none. It serves its own user and root, whom the kernel identifies, and commands that
//     have the secret in <data_dir>/local.token. `insecure: true` admits everyone. [Control.ToMembers] protects raft
//     and gossip, and [Control.Outgoing] the node's requests. The inboxes accept files from every user; see
//     [Control.IsStranger].
//   - A member, or a node of a static network, has the network key. It writes a token for local
//     commands to <data_dir>/token.
//   - A client node has a token, and a certificate that a member issued for it. It keeps the
//     certificate and its private key in <data_dir>/client.json, and the last token that a member
//     gave it in <data_dir>/renewed.token. Its own user and root may read its state, and local commands
//     change it with <data_dir>/local.token.
//
// [Control.Authorize] maps a request's token or certificate to rights, less those that the site's grant has
// withdrawn. The Control tracks every authorized request of a [Server], and aborts it when its token is revoked,
// its right to deliver is withdrawn or its network key is removed.
// [Control.Outgoing] secures requests to other nodes, and [Tokens] implements the token API.
//
// [Records] exists only on a member. It keeps the records of tokens, their revocations and the grants of sites in the
// replicated state.
//
// The cryptography is in package keyring.
package access
