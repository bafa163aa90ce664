package network

import (
	"regexp"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/internal/apierror"
)

// shorten removes socket details from the message of a failed request to another node, which names
// the node already. It also puts joined errors on one line.
func shorten(err error) error {
	return apierror.Reword(err, func(string) string { return strings.ReplaceAll(dial.Cause(err), "\n", "; ") })
}

// ownerSuffix matches the stored message for a collector id that another node owns.
var ownerSuffix = regexp.MustCompile(`^(taken: collector id \S+ belongs to node )(\S+)$`)

// nameOwner replaces the node id in an error about a taken collector id by the node's name.
func nameOwner(err error, name func(nodeID string) string) error {
	return apierror.Reword(err, func(text string) string {
		if parts := ownerSuffix.FindStringSubmatch(text); parts != nil {
			return parts[1] + name(parts[2])
		}
		return text
	})
}
