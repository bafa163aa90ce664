package fsm

import "strings"

// A reservation is a collector that holds the place of an invited site's inbox, so that senders queue files for it. It is
// an ordinary external collector behind a tunnel that never opens, which senders of every release understand. Its node id
// has the form of a site's, and contains the id of the invitation's token. No key pair has such a node id.

const (
	reservedStart  = "00000000-"
	reservedMiddle = "-8000-8000-"
	tokenIDBytes   = 16
)

// ReservedNode returns the node id for the reservations of an invitation. token is an id of 16 hex digits.
func ReservedNode(token string) string {
	first := min(len(token), 4)
	return reservedStart + token[:first] + reservedMiddle + token[first:]
}

// InvitationOf is the inverse of [ReservedNode]. It returns "" for any other node id.
func InvitationOf(node string) (token string) {
	rest, isReserved := strings.CutPrefix(node, reservedStart)
	if !isReserved {
		return ""
	}
	first, last, _ := strings.Cut(rest, reservedMiddle)
	if len(first)+len(last) != tokenIDBytes {
		return ""
	}
	return first + last
}

// IsReservation reports whether the collector holds the place of an inbox that an invited site has not opened yet.
func (c Collector) IsReservation() bool { return InvitationOf(c.Node) != "" }
