package access

import (
	"net"
	"net/http"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// This file has the rules for the inboxes of a node without a network key or token. They accept the files of every
// local program, because the Node.js uploader deletes a rejected file.

// AuthorizeUpload is [Control.Authorize] for the port of an inbox.
func (c *Control) AuthorizeUpload(r *http.Request, right httpapi.Right, cluster string) error {
	if c.guard == nil {
		return nil
	}
	if err := c.Authorize(r, right, cluster); err != nil {
		return err
	}
	return c.checkUploader(r)
}

// isOtherUser reports whether only the user distinguishes the senders, and a sender is not known to be the node's own
// user or root.
func (c *Control) isOtherUser(r *http.Request) bool {
	return c.guard == nil && !c.rules().Plain && c.userOf(r).check() != nil
}

// IsStranger reports whether the sender of an upload may learn nothing about the node.
func (c *Control) IsStranger(r *http.Request) bool {
	return c.isOtherUser(r) && !c.rules().IsPlainFrom(r.RemoteAddr)
}

// KeyScope returns the scope of the idempotency keys in an authorized upload: the id of its token, or the user who sends
// it. A sender could otherwise ask for the size and checksum of another sender's file by guessing its idempotency key.
func (c *Control) KeyScope(r *http.Request) string {
	if !c.isOtherUser(r) {
		return TokenID(r.Context())
	}
	if user := c.userOf(r); user.err == nil {
		return "user-" + strconv.Itoa(user.uid)
	}
	return "user-unknown"
}

// IsInboxHost reports whether the Host of an upload may stand for an inbox of a cluster. A web page could otherwise send
// files through DNS rebinding, as the user who runs the browser. The table has the registered or static address.
func (c *Control) IsInboxHost(host, cluster string) bool {
	if c.guard != nil || c.rules().Plain || host == "" {
		return true
	}
	if bare, _, err := net.SplitHostPort(host); err == nil {
		host = bare
	}
	if config.IsLoopback(strings.Trim(host, "[]")) {
		return true
	}
	table, _ := c.network.Table()
	for _, collector := range table.Clusters[fsm.ClusterName(cluster)].Collectors {
		if strings.EqualFold(collector.Address, host) {
			return true
		}
	}
	return false
}
