package restore

import (
	"context"
	"fmt"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network/offline"
)

// AdoptSites restores the snapshot, if there is one, while the sites still reject the member. They therefore never
// get a table that lacks its collectors or its revocations. isWaiting says that the member has no network yet.
func AdoptSites(
	ctx context.Context, member *httpapi.Client, req httpapi.SiteAdoption, snap []byte, isWaiting bool,
) (httpapi.AdoptedSites, error) {
	if snap != nil && isWaiting {
		return formAndAdopt(ctx, member, req, snap)
	}
	if snap != nil {
		if err := Snapshot(ctx, member, snap, true); err != nil {
			return httpapi.AdoptedSites{}, err
		}
		req.Force = true // the dry run has passed, and the snapshot's sites would now count as the member's own
	}
	req.DryRun = false
	return member.AdoptSites(ctx, req)
}

// formAndAdopt gives a waiting member a network that can take the snapshot. The member pauses its outboxes, and they
// resume when the snapshot has supplied the collectors.
func formAndAdopt(ctx context.Context, member *httpapi.Client, req httpapi.SiteAdoption, snap []byte) (httpapi.AdoptedSites, error) {
	formed, err := member.AdoptSites(ctx, httpapi.SiteAdoption{Network: req.Network, Force: req.Force, FormOnly: true})
	if err != nil {
		return formed, err
	}
	result, err := AdoptSites(ctx, member, req, snap, false)
	if err != nil {
		return result, fmt.Errorf("%w; the member has formed a network and paused its outboxes, so repeat the command and then resume them", err)
	}
	result.Forms = true
	for _, outbox := range formed.Paused {
		if member.Resume(ctx, httpapi.PauseOutbox, outbox) != nil {
			result.Paused = append(result.Paused, outbox) // the operator is told to resume it
		}
	}
	return result, nil
}

// WithoutRevoked removes the sites that the snapshot revokes from the request, because they no longer wait once it is restored.
func WithoutRevoked(req httpapi.SiteAdoption, plan httpapi.AdoptedSites, saved offline.SnapshotInfo) httpapi.SiteAdoption {
	req.Revoke = nil
	for _, s := range plan.Sites {
		if s.Revoked && !IsRevokedIn(saved, s.Token) {
			req.Revoke = append(req.Revoke, s.Token)
		}
	}
	return req
}

// IsRevokedIn reports whether a snapshot lists a token id as revoked.
func IsRevokedIn(saved offline.SnapshotInfo, token string) bool {
	return slices.ContainsFunc(saved.Tokens, func(t offline.SnapshotToken) bool { return t.ID == token && t.Revoked })
}
