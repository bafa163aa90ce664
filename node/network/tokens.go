package network

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/datadir"
)

// IsRevoked reports whether the local table lists a token as revoked.
func (n *Network) IsRevoked(id string) bool { return n.tables.isRevoked(id) }

func (s *tableStore) isRevoked(id string) bool {
	t, _ := s.get()
	return t.IsRevoked(id)
}

// TokenScopes returns the recorded scopes of a token. It returns nil if there is no record or this
// node is outside raft.
func (n *Network) TokenScopes(id string) []string {
	if m, _ := n.parts(); m != nil {
		for _, t := range m.peer.FSM().View().Tokens {
			if t.ID == id {
				return t.Scopes
			}
		}
	}
	return nil
}

// PutToken stores the record of a token in the replicated state. It returns ErrOutdated while a
// member is too old to understand the command.
func (n *Network) PutToken(ctx context.Context, t httpapi.Token) error {
	record := fsm.Token{ID: t.ID, Scopes: t.Scopes, MadeMS: t.Made.UnixMilli(), ExpiresMS: t.Expires.UnixMilli(), By: t.By}
	if err := record.Check(time.Now()); err != nil { // keep commands that would have no effect out of the log
		return apiError(err)
	}
	return n.writeToken(ctx, fsm.TokenPut{Token: record}, func(ctx context.Context, c *httpapi.Client) error { return c.PutToken(ctx, t) })
}

// RevokeToken makes all nodes reject a token.
func (n *Network) RevokeToken(ctx context.Context, id string) error {
	all, err := n.Tokens(ctx)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(all.Tokens, func(t httpapi.Token) bool { return t.ID == id }) {
		return fmt.Errorf("%w: there is no record of a token %.100q; 'bucket-relay token ls' lists the recorded tokens", httpapi.ErrNotFound, id)
	}
	return n.writeToken(ctx, fsm.TokenRevoke{ID: id}, func(ctx context.Context, c *httpapi.Client) error { return c.RevokeToken(ctx, id) })
}

func (n *Network) writeToken(ctx context.Context, body fsm.Body, call func(context.Context, *httpapi.Client) error) error {
	m, err := n.asMember()
	if err == nil {
		err = m.checkLeaderLevel(fsm.LevelTokens)
	}
	if err == nil {
		_, err = n.write(ctx, body, call)
	}
	return err
}

// presentedToken returns the id of the token to record with a collector. It returns "" if the token's
// record may be missing or a member may be too old for the field, because the registration matters
// more than the token id.
func (n *Network) presentedToken(ctx context.Context, reg httpapi.Registration) string {
	id := reg.Token
	if !httpapi.Forwarded(ctx) {
		id = n.host.ShownToken(ctx)
	}
	const level = fsm.LevelCollectorTokens
	m, err := n.asMember()
	if err != nil || m.checkLeaderLevel(level) != nil || len(m.peer.Outdated(level)) > 0 || m.peer.Status().Role.InRaft() && lacksToken(m.peer.FSM().View(), n.tables.index(), id) {
		return ""
	}
	return id
}

// lacksToken reports whether raft has no record of a token. A view that is behind the member's saved table is still
// replaying the log and does not know yet. A site that registers then must not lose the token id of its collector.
func lacksToken(view fsm.View, tableIndex uint64, id string) bool {
	return view.Table.Index >= tableIndex && !view.HasToken(id)
}

// checkLeaderLevel returns ErrOutdated if the leader's command level is below level. Such a leader cannot
// report that error itself.
func (m *member) checkLeaderLevel(level int) error {
	leader, ok := m.leader()
	if !ok || leader.Level >= level {
		return nil
	}
	names := m.peer.Outdated(level)
	if len(names) == 0 { // this node is outside of raft
		names = []string{leader.Name}
	}
	return fmt.Errorf("%w: first upgrade %s", httpapi.ErrOutdated, strings.Join(names, ", "))
}

// Tokens returns the leader's token records. The read is linearizable, so that a revocation misses no token.
func (n *Network) Tokens(ctx context.Context) (out httpapi.TokenList, err error) {
	m, err := n.asMember()
	if err == nil {
		err = m.checkLeaderLevel(fsm.LevelTokens)
	}
	if err != nil {
		return out, err
	}
	err = m.atLeader(ctx, datadir.NewID(),
		func(ctx context.Context) error {
			err := m.peer.Confirm(ctx)
			out = tokensOf(m.peer.FSM().View())
			return err
		},
		func(ctx context.Context, c *httpapi.Client) (err error) {
			out, err = c.Tokens(ctx)
			return err
		})
	return out, err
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
			ID: t.ID, Scopes: t.Scopes, Made: time.UnixMilli(t.MadeMS).UTC(), Expires: time.UnixMilli(t.ExpiresMS).UTC(), By: t.By, Revoked: t.Revoked,
			Collectors: collectors[t.ID], Site: grant.Site, Renews: grant.Renews() && !t.Revoked,
		})
	}
	return out
}
