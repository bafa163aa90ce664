package transfer

import (
	"net/http"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// See "Trees" in the package comment.
const (
	headerTree       = "Relay-Tree"
	headerExecutable = "Relay-Executable"
)

// recordAcceptance returns what a response to methodWho announces.
func (c *Client) recordAcceptance(resp *http.Response, from link.Endpoint) spool.Acceptance {
	accepts := spool.AcceptsFiles
	if resp.Header.Get(headerTree) == formatBool(true) {
		accepts = spool.AcceptsTree
	} else if resp.Header.Get(headerSubdirectories) == formatBool(true) {
		accepts = spool.AcceptsSubdirectories
	}
	c.peers.get(from.Address).accepts.Store(uint32(accepts))
	return accepts
}

// LastAcceptance returns what a collector has announced to the last call of Identify or InboxState. It performs no I/O.
func (c *Client) LastAcceptance(to link.Endpoint) spool.Acceptance {
	return spool.Acceptance(c.peers.get(to.Address).accepts.Load())
}
