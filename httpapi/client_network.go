package httpapi

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
)

// The methods that concern members need a consensus network. A node of a static network rejects them
// with ErrStaticNetwork.

// Members returns the members of the network according to gossip.
func (c *Client) Members(ctx context.Context) (Members, error) {
	return get[Members](ctx, c, "/v1/members")
}

// RemoveMember permanently removes a node from the network.
func (c *Client) RemoveMember(ctx context.Context, node string) error {
	return c.change(ctx, http.MethodDelete, "/v1/members/"+url.PathEscape(node), nil)
}

// Health returns the health of the network.
func (c *Client) Health(ctx context.Context) (Health, error) {
	return get[Health](ctx, c, "/v1/health")
}

// TransferLeadership transfers leadership to the node with the given name or id. If the argument
// "to" is empty, the network picks the best candidate.
func (c *Client) TransferLeadership(ctx context.Context, to string) error {
	return c.change(ctx, http.MethodPost, "/v1/leader/transfer", Transfer{To: to})
}

// Probe asks a node whether it agrees to bootstrap a network.
func (c *Client) Probe(ctx context.Context, q Probe) (ProbeAnswer, error) {
	var out ProbeAnswer
	return out, c.call(ctx, http.MethodPost, "/v1/internal/bootstrap-check", q, &out, 0)
}

// Leave makes the node leave its network immediately and permanently. It is LeaveWith without force.
func (c *Client) Leave(ctx context.Context) error {
	_, err := c.LeaveWith(ctx, false)
	return err
}

// HeaderWarning describes a consequence of a successful change. A response may have several.
const HeaderWarning = "Relay-Warning"

// RemovalWarning is the HeaderWarning for the removal of a member.
const RemovalWarning = "any waiting files and dead letters in the node's inboxes may be lost, unless their senders retain them; " +
	"if its disk survives, rescue them from each inbox and its .relay/each"

// LeaveWith makes the node leave, and returns a warning for each inbox that keeps unfinished files or dead letters.
// Without force, it returns ErrConflict if an inbox with the option worker has the only copy of such a file.
func (c *Client) LeaveWith(ctx context.Context, force bool) (warnings []string, _ error) {
	path := "/v1/leave"
	if force {
		path += "?force"
	}
	resp, err := c.exchange(ctx, clientRequest{method: http.MethodPost, path: path})
	if err != nil {
		return nil, err
	}
	return resp.Header.Values(HeaderWarning), nil
}

// Member returns the member with a name or id.
func (c *Client) Member(ctx context.Context, node string) (Member, error) {
	return get[Member](ctx, c, "/v1/members/"+url.PathEscape(node))
}

// ExchangeGenerations sends a member's notice to another member, and returns the notice of that member.
func (c *Client) ExchangeGenerations(ctx context.Context, own GenerationNotice) (GenerationNotice, error) {
	var out GenerationNotice
	err := c.call(ctx, http.MethodPost, "/v1/internal/generation", own, &out, 0)
	return out, err
}

// Rejoin makes a member that has met a newer generation of its network discard its raft log, and join that generation.
// The member is ready shortly afterwards. Rejoin returns ErrConflict for any other member.
func (c *Client) Rejoin(ctx context.Context, req RejoinRequest) (Rejoined, error) {
	return post[Rejoined](ctx, c, "/v1/rejoin", req)
}

// RecordBackup reports its latest backup to a member.
func (c *Client) RecordBackup(ctx context.Context, b Backup) error {
	return c.change(ctx, http.MethodPut, "/v1/backup", b)
}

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
