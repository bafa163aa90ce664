// Package keyring derives a network's encryption and authentication from its network key. Operators
// do not have to issue, store or renew certificates.
//
// A [Key] is a network key: 32 random bytes that every member has in a file. HKDF-SHA256 derives
// one value from it for each of these info strings:
//
//	bucket-relay/1 id       the public ID, 4 bytes, for logs and rotation
//	bucket-relay/1 gossip   the encryption key for gossip packets, see packet.go
//	bucket-relay/1 ca       the private key of the certificate authority (CA)
//	bucket-relay/1 token    the token signing key
//	bucket-relay/1 approval the key that signs the approvals of devices, see carry.go
//
// A [Ring] holds the network keys of one [File]. All of them are trusted, so nodes can rotate the
// network key without agreeing on a time.
//
// An [Identity] holds the certificate that a process presents and the CAs that it trusts. It
// secures incoming and outgoing connections. A member creates its identity from the ring. A client
// without the network key has a [Token] instead. The token contains the public key of the network's
// CA, so it also lets the client authenticate the server.
//
// The package authenticates callers but does not authorize requests: it knows no routes or roles.
// It opens no ports and writes no files.
package keyring
