package httpapi

import (
	"context"
	"net/url"
)

// Notified is the response to GET /v1/internal/notified: what a member knows of one webhook's messages about the network.
type Notified struct {
	HasWebhook bool `json:"has_webhook"`
	// Throttled is set while the member's rate limit delays its next message.
	Throttled bool `json:"throttled,omitempty"`
	// Sent has the last event that the webhook has received from any member, by the id of the problem.
	Sent map[string]SentEvent `json:"sent,omitempty"`
	// Alarming has the ids of the problems that the member still observes.
	Alarming []string `json:"alarming,omitempty"`
}

// SentEvent is an event that a webhook has received.
type SentEvent struct {
	State string `json:"state"`  // equal for two events of which the second would report nothing new
	AgeMS int64  `json:"age_ms"` // time since it was sent
}

// Notified asks a member about the webhook whose URL has the given checksum. Only members may call it. A node of version
// 0.6.0 or older returns ErrNotFound.
func (c *Client) Notified(ctx context.Context, webhook string) (Notified, error) {
	return get[Notified](ctx, c, "/v1/internal/notified?webhook="+url.QueryEscape(webhook))
}
