package keyring

import (
	"encoding/base64"
	"fmt"
	"hash/crc32"
	"slices"
)

// The text of an invitation starts with the prefix, the format's version and a colon.
const (
	InvitationPrefix  = "bucket-relay-invite-"
	InvitationVersion = "1"
	// InvitationVersionStrict has the same fields. It marks an invitation with a field that protects files.
	InvitationVersionStrict = "2"
	// InvitationVersionWork has the same fields. It marks an invitation for workers.
	InvitationVersionWork = "3"
)

// InvitationText returns the one line that carries an invitation. object is a compact JSON object with at
// least one field. Package setup of the command defines the fields and parses the text.
func InvitationText(version string, object []byte) string {
	fields := object[:len(object)-1]
	return InvitationPrefix + version + ":" + base64.RawURLEncoding.EncodeToString(slices.Concat(fields, []byte(InvitationChecksum(fields))))
}

// InvitationChecksum returns the end of an invitation's JSON object: a field with the CRC of all bytes before it.
func InvitationChecksum(fields []byte) string {
	return fmt.Sprintf(`,"crc32":"%08x"}`, crc32.ChecksumIEEE(fields))
}
