package httpapi

import (
	"context"
	"fmt"
	"io"
	"net/http"
)

const (
	pathSnapshot = "/v1/snapshot"
	typeSnapshot = "application/octet-stream"
)

// SaveSnapshot copies the network's state to w and detects truncation. After an error, the caller
// must discard what was written. Only ctx limits the total duration.
func (c *Client) SaveSnapshot(ctx context.Context, w io.Writer) error {
	resp, err := c.do(ctx, clientRequest{method: http.MethodGet, path: pathSnapshot})
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return responseProblem(resp)
	}
	if err := copyBounded(w, resp.Body, MaxSnapshotBytes); err != nil {
		return fmt.Errorf("save snapshot from %s: %w", c.base, err)
	}
	return nil
}

// RestoreSnapshot replaces the network's state with the snapshot in r, of at most 256 MiB. It
// returns ErrWrongNetwork for a snapshot of another network unless force is set, and ErrBadSnapshot
// for a damaged one. Only ctx limits the total duration.
func (c *Client) RestoreSnapshot(ctx context.Context, r io.Reader, force bool) error {
	path := pathSnapshot
	if force {
		path += "?force"
	}
	resp, err := c.do(ctx, clientRequest{method: http.MethodPut, path: path, body: r, contentType: typeSnapshot})
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode/100 != 2 {
		return responseProblem(resp)
	}
	return nil
}

// MaxSnapshotBytes limits the size of a snapshot. It is enough for a million collectors.
const MaxSnapshotBytes = 256 << 20
