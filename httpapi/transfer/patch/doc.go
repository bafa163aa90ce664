// Package patch encodes a file, the target, as its differences from an earlier version, the base. [Encode]
// writes a patch, [Open] prepares a stored patch for sending, and [NewReader] turns it back into the target.
// Their memory does not grow with the files.
//
// The package neither stores versions nor makes requests. It does not compress, and it does not verify the
// target's digest: the connection and the inbox do that, as for any upload.
//
// # Format
//
//	stored  = proof:32 bytes body
//	body    = *segment
//	segment = start:8 bytes length:2 bytes 1*(insert | copy) tag:16 bytes
//	insert  = 2n:uvarint content:n bytes
//	copy    = 2n+1:uvarint step:varint
//
// start is the offset in the target at which the segment begins, and length is the size of its instructions, at
// most 16 KiB. Both are big-endian. Each instruction yields n > 0 bytes. A copy reads the base at step bytes
// after the end of the segment's previous copy, or after offset 0. A segment depends on no other segment, so
// a resumed upload leaves out the first ones.
//
// Only a holder of the base's content can compute the proof and the tags. With HMAC-SHA-256(key, message):
//
//	secret = HMAC(SHA-256 of the base ‖ SHA-256 of the target, content of the base)
//	proof  = HMAC(secret, "")
//	tag    = the first 16 bytes of HMAC(secret, the segment up to its tag)
package patch
