package access

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// This file carries sites over to a new network key. Package fleet decides which devices are approved.

// IsApproved reports whether the ring's newest network key has approved a device for a grant.
func IsApproved(ring *keyring.Ring, g fsm.Grant, node string) bool {
	return slices.ContainsFunc(g.Approvals, func(a fsm.Approval) bool { return ring.IsApproved(node, g.Site, g.Token, a.Signature) })
}

// device is a client node that asks for a token of the ring's newest network key, and has proved its node id. The zero
// value stands for any other caller.
type device struct {
	ring *keyring.Ring
	node string
}

// keyFor returns the network key for the device's next token.
func (d device) keyFor(current keyring.Token, g fsm.Grant) keyring.KeyID {
	if d.node != "" && current.Holder == g.Site && IsApproved(d.ring, g, d.node) {
		return d.ring.Newest()
	}
	return current.Key
}

// CheckCarry returns an error unless the caller of a request may approve devices for the ring's newest network key now.
func (rs Records) CheckCarry(ctx context.Context, ring *keyring.Ring) error {
	newest := ring.Newest()
	if len(ring.IDs()) == 1 {
		return httpapi.Problemf(httpapi.ErrConflict, "this member has only the network key %s; the key file of each member needs both the old and the new line", newest)
	}
	if peerOf(ctx).key != newest {
		return httpapi.Problemf(httpapi.ErrForbidden, "this request needs a token of the new network key %s; run the command on a member, with that member's own token", newest)
	}
	var missing []string
	for _, m := range rs.member.Members().Members {
		if m.NeedsNetworkKey() && !slices.Contains(m.Keys, newest.String()) {
			missing = append(missing, m.Name)
		}
	}
	if len(missing) > 0 {
		return httpapi.Problemf(httpapi.ErrConflict, "first add the network key %s on %s, with %s", newest, strings.Join(missing, ", "),
			message.Run("key add", message.Choice("FILE")).Mention())
	}
	return nil
}

// PutApprovals stores approvals in the replicated state. A long list takes several commands, so some approvals may have
// been stored after an error.
func (rs Records) PutApprovals(ctx context.Context, grants []fsm.GrantApprovals) error {
	const perCommand = 100 // stays below maxGrantBytes
	for some := range slices.Chunk(grants, perCommand) {
		forward := func(ctx context.Context, c *httpapi.Client) error { return c.PutApprovals(ctx, some) }
		if _, err := rs.member.Write(ctx, fsm.ApprovalPut{Grants: some}, forward); err != nil {
			return err
		}
	}
	return nil
}

func (rs Records) servePutApprovals(w http.ResponseWriter, r *admin.Request, list httpapi.ApprovalList) error {
	if err := rs.PutApprovals(r.Context(), list.Grants); err != nil {
		return err
	}
	return admin.Changed(w, r, "approvals of devices recorded", "")
}

// KnownTokens is like [Records.Tokens], but waits only briefly for the leader. With an error, it returns this member's
// own records, which may be incomplete.
func (rs Records) KnownTokens(ctx context.Context) ([]httpapi.Token, error) {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	all, err := rs.Tokens(ctx)
	if err != nil {
		all = tokensOf(rs.member.View())
	}
	return all.Tokens, err
}

// isOfferedNewKey reports whether a site's table has an approval that the site has not used yet.
func (cc *clientCredentials) isOfferedNewKey(table fsm.Table) bool {
	token := cc.current.Load().token
	grant, _ := table.Grant(token.ID)
	return slices.ContainsFunc(grant.Approvals, func(a fsm.Approval) bool { return a.Key != token.Key.String() })
}

// StoredKey returns the id of the network key whose token a client node would use after a restart. It returns "" on other
// nodes. It does not block.
func (c *Control) StoredKey() string {
	if c.client == nil {
		return ""
	}
	token := c.client.current.Load().token
	if stored := c.client.lastStored.Load(); stored != nil && stored.ID == token.ID && c.client.tokenFile.Err() != nil {
		return stored.Key.String()
	}
	return token.Key.String()
}
