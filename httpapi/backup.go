package httpapi

import (
	"context"
	"net/http"
	"time"
)

// Backup describes the content of a backup that was completely written. It has no secret.
type Backup struct {
	Saved     time.Time `json:"saved"`
	NetworkID string    `json:"network_id"`
	Index     uint64    `json:"index"` // raft index of the last command in its snapshot
	// Digests has a SHA-256 for each kind of state that a restore would set back, such as tokens.
	Digests map[string]string `json:"digests"`
}

// RecordBackup reports its latest backup to a member. A node of version 0.6.0 or older returns ErrNotFound.
func (c *Client) RecordBackup(ctx context.Context, b Backup) error {
	return c.change(ctx, http.MethodPut, "/v1/backup", b)
}
