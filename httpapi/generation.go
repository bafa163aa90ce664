package httpapi

import (
	"context"
	"net/http"
)

// GenerationNotice is the body and the response of POST /v1/internal/generation. With it, members that are not connected
// report to each other to which generation of their network they belong.
type GenerationNotice struct {
	NodeID     string `json:"node_id"`
	Name       string `json:"name"`
	NetworkID  string `json:"network_id"` // empty until the node has a network
	Generation uint64 `json:"generation"` // 0 until the first restore, recovery or adoption
	HasLog     bool   `json:"has_log"`    // the member has a raft log
	HTTP       string `json:"http"`       // address of the admin API; empty while the member is outside gossip
	Gossip     string `json:"gossip"`     // likewise
	// Newer is set if the member has met a newer generation, and waits for its operator.
	Newer *NewerGeneration `json:"newer,omitempty"`
}

// NewerGeneration names a member of a newer generation.
type NewerGeneration struct {
	Generation uint64 `json:"generation"`
	Member     string `json:"member"` // name
	HTTP       string `json:"http"`   // address of its admin API
}

// RejoinRequest is the body of POST /v1/rejoin.
type RejoinRequest struct {
	DryRun bool `json:"dry_run,omitempty"` // only compare the tables
}

// Rejoined is the response to POST /v1/rejoin.
type Rejoined struct {
	Name   string `json:"name"`   // of the member that rejoins
	Member string `json:"member"` // name of the member whose generation it joins
	// Revoked names the sites and tokens that this member's table has revoked. The newer generation rejects them too.
	Revoked []string `json:"revoked"`
	// Dropped describes everything else that only this member's table has, with the way to repeat it.
	Dropped []string `json:"dropped"`
	DryRun  bool     `json:"dry_run,omitempty"`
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
