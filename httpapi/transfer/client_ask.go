package transfer

import (
	"context"

	"github.com/bucket-relay/bucket-relay/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// ErrLegacyNotAcknowledged is the error of a query to bucket-relay for Node.js.
var ErrLegacyNotAcknowledged = &link.Error{
	Outcome: link.Refused, Code: link.CodeNotAcknowledged, Detail: "the Node.js collector does not acknowledge processed files",
}

// Ask returns the processing state of each file. See [link.Link.Ask].
func (c *Client) Ask(context.Context, link.Endpoint, string, []string) ([]spool.Processing, error) {
	return nil, &link.Error{Outcome: link.Refused, Code: link.CodeNotAcknowledged, Detail: "the collector does not acknowledge processed files"}
}
