package fleet

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// lostRights is a site whose token proves changes of its rights that the network lacks, as after a restore.
type lostRights struct {
	grant   fsm.Grant // the network's
	merged  fsm.Grant // grant with the lost changes
	parts   []string  // in which the two differ
	made    time.Time // when the token was issued
	address string    // of the site's last contact
}

// findLostRights returns the sites with lost changes, by token id. If several machines use one token id, only the
// highest revision counts, so that a copy of an earlier token proves nothing.
func findLostRights(records []httpapi.SiteRecord, table fsm.Table, tokens []fsm.Token) map[string]lostRights {
	newest := map[string]uint64{}
	found := map[string]lostRights{}
	for _, r := range records {
		newest[r.Token] = max(newest[r.Token], r.TokenRevision)
	}
	for _, r := range records {
		if r.TokenRights == nil || r.TokenRevision < newest[r.Token] || table.IsRevoked(r.Token) {
			continue
		}
		record, isRecorded := findToken(tokens, r.Token)
		if access.PredatesRecord(r.TokenRights.Made, record) {
			continue
		}
		g, isKnown := table.Grant(r.Token)
		if !isKnown && isRecorded {
			g = impliedGrant(r.TokenName, httpapi.Token{
				ID:      record.ID,
				Scopes:  record.Scopes,
				Made:    time.UnixMilli(record.MadeMS),
				Expires: time.UnixMilli(record.ExpiresMS),
			})
			isKnown = true
		}
		if merged, parts := access.WithLostChanges(g, *r.TokenRights); isKnown && len(parts) > 0 {
			found[r.Token] = lostRights{grant: g, merged: merged, parts: parts, made: r.TokenRights.Made, address: r.Address}
		}
	}
	return found
}

// withOtherRights returns the records of the sites whose tokens differed from their grants, and of other machines with
// these token ids. The latest contact comes last.
func (b *Book) withOtherRights() (records []httpapi.SiteRecord) {
	b.mu.Lock()
	defer b.mu.Unlock()
	differs := map[string]bool{}
	for _, e := range b.entries {
		if e.TokenRights != nil {
			differs[e.Token] = true
		}
	}
	for _, e := range b.entries {
		if differs[e.Token] {
			records = append(records, e.SiteRecord)
		}
	}
	slices.SortFunc(records, func(x, y httpapi.SiteRecord) int { return x.Contact.Compare(y.Contact) })
	return records
}

// lostRights returns the sites with lost changes, by token id. A member without a leader finds none, because its own
// table may only lag.
func (t *Tracker) lostRights() map[string]lostRights {
	if _, hasLeader := t.cfg.Leader(); !hasLeader {
		return nil
	}
	table, _ := t.cfg.Table()
	return findLostRights(t.book.withOtherRights(), table, t.cfg.Raft.FSM().View().Tokens)
}

// sortedByName returns the values of a result of findLostRights.
func sortedByName(lost map[string]lostRights) []lostRights {
	return slices.SortedFunc(maps.Values(lost), func(a, b lostRights) int {
		return cmp.Or(httpapi.CompareNames(a.grant.Site, b.grant.Site), cmp.Compare(a.grant.Token, b.grant.Token))
	})
}

// condition returns the site's condition. The zero value is ok.
func (l lostRights) condition() spool.Condition {
	if len(l.parts) == 0 {
		return spool.Condition{}
	}
	return spool.Stuck(spool.CodeToken, "its token has changes of its rights that the network has lost, as after a restore: "+
		access.DescribeDifference(l.grant, l.merged), access.LostRightsRemedy())
}

// lostRightsFault reports the sites with lost changes as a problem of the member.
func (t *Tracker) lostRightsFault() spool.Condition {
	var names []string
	for _, one := range sortedByName(t.lostRights()) {
		names = append(names, one.grant.Site)
	}
	if len(names) == 0 {
		return spool.Condition{}
	}
	return spool.Stuck(spool.CodeToken, "the tokens of these sites have changes of their rights that the network has lost, as after a restore: "+listNames(names), access.LostRightsRemedy())
}

// listNames returns the first names for a message.
func listNames(names []string) string {
	const shown = 5
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}

// decidedAt returns the time for a decision, which must be newer than the token even if a clock was ahead.
func (l lostRights) decidedAt(now time.Time) time.Time {
	if after := l.made.Add(time.Second); after.After(now) && len(l.parts) > 0 {
		return after
	}
	return now
}

// describe returns the effect of an adoption.
func (l lostRights) describe() httpapi.AdoptedRights {
	return httpapi.AdoptedRights{
		Name:    l.grant.Site,
		Token:   l.grant.Token,
		Address: l.address,
		Before:  httpapi.RightsOf(l.grant),
		After:   httpapi.RightsOf(l.merged),
	}
}

// adoptRights stores the lost changes. The tokens of the lost history may have had any scope, so it limits them all.
func (a Admin) adoptRights(ctx context.Context, all []lostRights) error {
	if len(all) == 0 {
		return nil
	}
	var changes []grantChange
	for _, l := range all {
		next := l.merged
		next.Revision = l.grant.Revision + 1
		next.Decisions = access.DecideAll(l.grant, l.decidedAt(time.Now()))
		changes = append(changes, grantChange{next: next, alsoWithdraws: []string{httpapi.ScopeUnknown}})
	}
	if err := a.putGrantChanges(ctx, changes); err != nil {
		return message.Errorf("adopt the rights of sites: %w; it is safe to repeat %s", err, message.Run("sites adopt").Mention())
	}
	return nil
}

// grantChange is the next revision of a grant.
type grantChange struct {
	next fsm.Grant
	// alsoWithdraws has the scopes that tokens may list although the previous revision lacks them.
	alsoWithdraws []string
}

// putGrantChanges stores changes. Only a scope that a grant has had can be withdrawn, so a change that withdraws others
// takes two revisions.
func (a Admin) putGrantChanges(ctx context.Context, changes []grantChange) error {
	slices.SortFunc(changes, func(x, y grantChange) int { return cmp.Compare(x.next.Token, y.next.Token) })
	var first, second []fsm.Grant
	for _, c := range changes {
		wider := c.next
		wider.Scopes = slices.Concat(c.next.Scopes, c.alsoWithdraws)
		if len(c.alsoWithdraws) == 0 || wider.Check() != nil {
			first = append(first, c.next)
			continue
		}
		first = append(first, wider)
		second = append(second, withNextRevision(c.next))
	}
	if err := a.Records.PutGrants(ctx, first); err != nil {
		return err
	}
	return a.Records.PutGrants(ctx, second)
}

// withNextRevision moves a grant and its latest decisions to the next revision, which supersedes a token of this one.
func withNextRevision(g fsm.Grant) fsm.Grant {
	g.Decisions = maps.Clone(g.Decisions)
	for part, d := range g.Decisions {
		if d.Revision == g.Revision {
			g.Decisions[part] = fsm.Decision{Revision: d.Revision + 1, AtS: d.AtS}
		}
	}
	g.Revision++
	return g
}
