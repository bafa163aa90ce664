package access

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// withoutWithdrawn returns a token with only the scopes that its grant still allows.
func withoutWithdrawn(token keyring.Token, table fsm.Table) keyring.Token {
	grant, _ := table.Grant(token.ID)
	if len(grant.Withdrawn) == 0 && token.Revision >= grant.Revision { // a grant that 0.5.0 has stored at an adoption has no withdrawals
		return token
	}
	var scopes []string
	for _, scope := range slices.Concat(token.Scopes, grant.Scopes) { // either list may have a wildcard
		if token.May(scope) && grant.Allows(scope) && !slices.Contains(scopes, scope) {
			scopes = append(scopes, scope)
		}
	}
	token.Scopes = scopes
	return token
}

// abortWithdrawn aborts the uploads in flight whose senders have lost the right to them.
func (c *Control) abortWithdrawn(table fsm.Table) {
	c.requests.abort(func(_ *http.Request, open openRequest) bool {
		grant, _ := table.Grant(open.token)
		return open.deliversTo != "" && len(grant.Withdrawn) > 0 && !grant.Allows(keyring.ScopeSend+open.deliversTo)
	})
}

// firstGrant returns the grant of a site's new token.
func firstGrant(t keyring.Token) fsm.Grant {
	g := fsm.Grant{
		Token:          t.ID,
		Site:           t.Holder,
		Scopes:         t.Scopes,
		Options:        t.Options,
		SendOptions:    t.SendOptions,
		Subdirectories: t.Subdirectories,
	}
	if t.Renews {
		g.LifetimeMS = t.Expires.Sub(t.Made).Milliseconds()
	} else {
		g.ExpiresMS = t.Expires.UnixMilli()
		g.HardLimit = true
	}
	return g
}

// RecordsFor returns the records that describe the token of a request that [Control.Authorize] has accepted. They
// come from the token alone, and have no id if the request has no token.
func (c *Control) RecordsFor(r *http.Request) (fsm.Token, fsm.Grant) {
	if c.guard == nil {
		return fsm.Token{}, fsm.Grant{}
	}
	t := peerOf(r.Context()).token
	grant := firstGrant(t)
	grant.Revision = t.Revision
	const defaultLifetime = 365 * 24 * time.Hour // before 0.5.0, an invitation had it without an operator's choice
	grant.HardLimit = grant.HardLimit && t.Expires.Sub(t.Made) != defaultLifetime
	return fsm.Token{ID: t.ID, Scopes: t.Scopes, MadeMS: t.Made.UnixMilli(), ExpiresMS: t.Expires.UnixMilli()}, grant
}

// checkSiteOptions validates the fields of a request that only a site's token can have.
func checkSiteOptions(req httpapi.TokenRequest) error {
	hasSiteOptions := req.Renew || req.Reserve || req.Subdirectories || len(req.Options) > 0
	if req.Site == "" && hasSiteOptions {
		return fmt.Errorf("%w: renew, reserve, options and subdirectories need a site", httpapi.ErrInvalid)
	}
	if len(req.Options) > MaxScopes {
		return fmt.Errorf("%w: options has more than %d clusters", httpapi.ErrInvalid, MaxScopes)
	}
	for _, cluster := range fsm.InboxOptions(req.Options).Clusters() {
		if fsm.CheckIdent(cluster) != nil || !(keyring.Token{Scopes: req.Scopes}).MayCollect(cluster) {
			return fmt.Errorf("%w: options for %.100q: want a cluster that the token may collect for", httpapi.ErrInvalid, cluster)
		}
	}
	if err := config.CheckInboxOptions(req.Options); err != nil {
		return fmt.Errorf("%w: %w", httpapi.ErrInvalid, err)
	}
	return nil
}

const (
	// A token is renewed after 1/renewalFraction of its lifetime. The rest is the time that a site may stay offline.
	renewalFraction = 12
	// confirmTimeout is below the time that a site gives its server for a response.
	confirmTimeout = 2 * time.Second
)

// successor returns the token that a site should have instead of current. due is false if it should keep current.
func successor(current keyring.Token, asker device, table fsm.Table, now time.Time) (next keyring.Token, due bool) {
	g, found := table.Grant(current.ID)
	if !found || table.IsRevoked(current.ID) {
		return current, false
	}
	if merged, lost := WithLostChanges(g, rightsIn(current)); len(lost) > 0 {
		return withheldSuccessor(current, g, merged, now)
	}
	next = keyring.Token{ID: current.ID, Holder: current.Holder, Key: asker.keyFor(current, g), SendOptions: g.ActiveSendOptions()}
	next.Scopes = g.Scopes
	next.Revision = g.Revision
	next.Renews = g.Renews()
	next.Options = g.ActiveOptions()
	next.Subdirectories = g.Subdirectories
	next.Made = now.UTC().Truncate(time.Second)
	next.Expires = time.UnixMilli(g.ExpiresMS).UTC()
	if g.Renews() {
		next.Expires = next.Made.Add(time.Duration(g.LifetimeMS) * time.Millisecond)
	}
	isOutdated := current.Revision != g.Revision || hasOtherRights(current, g) // a restore can repeat a revision with other rights
	return next, isOutdated || next.Key != current.Key || isRenewalDue(current, g, now)
}

// isRenewalDue reports whether a grant renews its tokens, and current has used up its share of their lifetime.
func isRenewalDue(current keyring.Token, g fsm.Grant, now time.Time) bool {
	lifetime := time.Duration(g.LifetimeMS) * time.Millisecond
	return g.Renews() && current.Expires.Sub(now) <= lifetime-lifetime/renewalFraction
}

// nextToken returns the token that a site should have instead of current, if there is one. It asks the leader
// first, because a member that has missed a revocation could otherwise keep a token alive beyond its record.
func (rs Records) nextToken(ctx context.Context, current keyring.Token, asker device) (next keyring.Token, due bool) {
	if current.Holder == "" {
		return current, false
	}
	table, _ := rs.member.Table()
	if _, due := successor(current, asker, table, time.Now()); !due {
		return current, false
	}
	if table, isCurrent := rs.confirmedTable(ctx); isCurrent {
		return successor(current, asker, table, time.Now())
	}
	return current, false // the site asks again
}

// hasLostChanges reports whether a token proves changes that the leader's table lacks.
func (rs Records) hasLostChanges(ctx context.Context, token keyring.Token) bool {
	lacksChanges := func(table fsm.Table) bool {
		g, found := table.Grant(token.ID)
		_, lost := WithLostChanges(g, rightsIn(token))
		return found && len(lost) > 0
	}
	if table, _ := rs.member.Table(); !lacksChanges(table) {
		return false
	}
	table, isCurrent := rs.confirmedTable(ctx)
	return isCurrent && lacksChanges(table)
}

// confirmedTable returns the table. isCurrent is false if the leader has not confirmed it in time.
func (rs Records) confirmedTable(ctx context.Context) (table fsm.Table, isCurrent bool) {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	err := rs.member.Confirm(ctx)
	table, _ = rs.member.Table()
	return table, err == nil
}
