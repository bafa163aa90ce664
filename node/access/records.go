package access

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/internal/apierror"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Member is a running member of the network, which has the replicated state. See network.Member.
type Member interface {
	Table() (fsm.Table, <-chan struct{})
	// View returns the member's own copy of the state, which may be stale.
	View() fsm.View
	// Confirm waits until the table has all acknowledged changes.
	Confirm(ctx context.Context) error
	// Read and Write run at the leader. If that is another member, they use call to forward the request.
	Read(ctx context.Context, here func(fsm.View), call func(context.Context, *httpapi.Client) error) error
	Write(ctx context.Context, body fsm.Body, call func(context.Context, *httpapi.Client) error) (fsm.Result, error)
	// CheckLevel returns ErrOutdated if any member is below a feature level.
	CheckLevel(level int) error

	// Reserve makes senders queue files for the inboxes that a grant's site has yet to open, and returns their clusters.
	Reserve(ctx context.Context, g fsm.Grant) (clusters []string, err error)
	// LastDevice returns the node that has used a token, even if its grant has no device, or "".
	LastDevice(token string) string
	// IsConnected reports whether a process of a site's node seems to be running.
	IsConnected(node string) bool

	// Members lists the members with the ids of their network keys.
	Members() httpapi.Members
	// RecordInvitedServers reports to all members which servers an invitation for workers names. It does not wait for them.
	RecordInvitedServers(token string, servers []string)
}

// Records reads and changes the records of tokens and the grants of sites in the replicated state. Only a member has
// Records. Safe for concurrent use.
type Records struct{ member Member }

// NewRecords returns the records of a member's network.
func NewRecords(m Member) Records { return Records{m} }

// TokenScopes returns the recorded scopes of a token. It returns nil if there is no record or this
// member is outside raft.
func (rs Records) TokenScopes(id string) []string {
	for _, t := range rs.member.View().Tokens {
		if t.ID == id {
			return t.Scopes
		}
	}
	return nil
}

// Tokens returns the leader's token records, sorted by id. The read is linearizable, so that a revocation misses
// no token.
func (rs Records) Tokens(ctx context.Context) (out httpapi.TokenList, err error) {
	err = rs.member.Read(ctx,
		func(v fsm.View) { out = tokensOf(v) },
		func(ctx context.Context, c *httpapi.Client) (err error) {
			out, err = c.Tokens(ctx)
			return err
		})
	return out, err
}

// PutToken stores the record of a token.
func (rs Records) PutToken(ctx context.Context, t httpapi.Token) error {
	record, err := recordOf(t)
	if err != nil {
		return err
	}
	return rs.writeToken(ctx, fsm.TokenPut{Token: record}, func(ctx context.Context, c *httpapi.Client) error { return c.PutToken(ctx, t) })
}

// RevokeToken makes all nodes reject a token. It returns ErrNotFound if the token has no record.
func (rs Records) RevokeToken(ctx context.Context, id string) error {
	all, err := rs.Tokens(ctx)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(all.Tokens, func(t httpapi.Token) bool { return t.ID == id }) {
		return message.Errorf("%w: there is no record of a token %.100q; %s lists the recorded tokens", httpapi.ErrNotFound, id, message.RunOnMember("token ls"))
	}
	return rs.RevokeListed(ctx, id)
}

// RevokeListed is like RevokeToken for a token that [Records.Tokens] has just listed. It does not read the list again.
func (rs Records) RevokeListed(ctx context.Context, id string) error {
	return rs.writeToken(ctx, fsm.TokenRevoke{ID: id}, func(ctx context.Context, c *httpapi.Client) error { return c.RevokeToken(ctx, id) })
}

// Reserve calls [Member.Reserve].
func (rs Records) Reserve(ctx context.Context, g fsm.Grant) (clusters []string, err error) {
	return rs.member.Reserve(ctx, g)
}

// maxGrantBytes keeps a list of grants within the limit for the body of a request to the leader.
const maxGrantBytes = 256 << 10

// PutGrants stores grants, which must be sorted by token id, in the replicated state. A long list takes several
// commands, so some grants may have been stored after an error.
func (rs Records) PutGrants(ctx context.Context, grants []fsm.Grant) error {
	for len(grants) > 0 {
		count, size := 0, 0
		for _, g := range grants {
			raw, _ := json.Marshal(g) // strings and numbers always encode
			if size += len(raw) + 1; size > maxGrantBytes && count > 0 {
				break
			}
			count++
		}
		if err := rs.writeGrants(ctx, grants[:count]); err != nil {
			return err
		}
		grants = grants[count:]
	}
	return nil
}

func (rs Records) writeGrants(ctx context.Context, grants []fsm.Grant) error {
	_, err := rs.member.Write(ctx, fsm.GrantPut{Grants: grants}, func(ctx context.Context, c *httpapi.Client) error {
		return c.PutGrants(ctx, grants)
	})
	return err
}

func (rs Records) writeToken(ctx context.Context, body fsm.Body, call func(context.Context, *httpapi.Client) error) error {
	_, err := rs.member.Write(ctx, body, call)
	return err
}

// recordOf converts and validates a record, which keeps commands that would have no effect out of the log.
func recordOf(t httpapi.Token) (fsm.Token, error) {
	record := fsm.Token{ID: t.ID, Scopes: t.Scopes, MadeMS: t.Made.UnixMilli(), ExpiresMS: t.Expires.UnixMilli(), By: t.By}
	return record, apierror.From(record.Check(time.Now()))
}

func tokensOf(v fsm.View) (out httpapi.TokenList) {
	collectors := map[string][]string{}
	for _, cl := range v.Table.Clusters {
		for _, c := range cl.Collectors {
			collectors[c.Token] = append(collectors[c.Token], string(c.ID))
		}
	}
	for _, t := range v.Tokens {
		slices.Sort(collectors[t.ID])
		grant, _ := v.Table.Grant(t.ID)
		t = v.Table.WithGrant(t, time.Now().Truncate(time.Second))
		out.Tokens = append(out.Tokens, httpapi.Token{
			ID:         t.ID,
			Scopes:     t.Scopes,
			Made:       time.UnixMilli(t.MadeMS).UTC(),
			Expires:    time.UnixMilli(t.ExpiresMS).UTC(),
			By:         t.By,
			Revoked:    t.Revoked,
			Collectors: collectors[t.ID],
			Site:       grant.Site,
			Renews:     grant.Renews() && !t.Revoked,
		})
	}
	return out
}
