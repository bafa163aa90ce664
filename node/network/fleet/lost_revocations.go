package fleet

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// unlistedRevocations returns the token ids that sites know as revoked and the table does not, each with the name of
// one such site. A revoked site is no witness.
func (b *Book) unlistedRevocations(table fsm.Table) map[string]string {
	b.mu.Lock()
	defer b.mu.Unlock()
	witnesses := map[string]string{}
	for _, e := range b.entries {
		if e.Report == nil || table.IsRevoked(e.Token) {
			continue
		}
		name := cmp.Or(e.TokenName, e.NodeID)
		for _, id := range e.Report.UnlistedRevocations {
			if !table.IsRevoked(id) {
				witnesses[id] = min(name, cmp.Or(witnesses[id], name))
			}
		}
	}
	return witnesses
}

// lostRevocation is a usable token that a site knows as revoked, as after a restore.
type lostRevocation struct {
	token, site string // site is empty if the token names none
	remedy      message.Text
}

// lostRevocations returns them sorted by token. It revokes nothing, because a site could otherwise lock out any other.
func (o *Orphans) lostRevocations() (lost []lostRevocation) {
	view, complete := o.tokenView()
	if !complete {
		return nil
	}
	witnesses, now := o.sites.book.unlistedRevocations(view.Table), time.Now()
	for _, id := range slices.Sorted(maps.Keys(witnesses)) {
		grant, _ := view.Table.Grant(id)
		record, isRecorded := findToken(view.Tokens, id)
		repeat := message.RunOnMember("token revoke").With(id)
		if v := o.visitors.get(id); !isRecorded && now.Sub(v.at) < visitLifetime { // it was also invited after the backup
			record, grant, repeat = v.Token, v.Grant, revokeUnrecorded(id)
		}
		if view.Table.WithGrant(record, now).ExpiresMS < now.UnixMilli() {
			continue
		}
		witness := message.Site(witnesses[id])
		lost = append(lost, lostRevocation{id, grant.Site, message.Format("if you had revoked %s, run %s; otherwise the report of %s is false, so lock that site out with %s",
			id, repeat, witness, message.Run("sites revoke", witness).Mention())})
	}
	return lost
}

// revokeUnrecorded returns the command that revokes a token of which the network has no record.
func revokeUnrecorded(token string) message.Command {
	return message.RunOnMember("sites adopt").With("--revoke").With(token).With("--yes")
}

// lostRevocationsFault reports the lost revocations as a problem of the member.
func (o *Orphans) lostRevocationsFault() spool.Condition {
	lost := o.lostRevocations()
	if len(lost) == 0 {
		return spool.Condition{}
	}
	var names []string
	for _, l := range lost {
		names = append(names, fmt.Sprintf("%s (%s)", l.token, cmp.Or(l.site, "no site")))
	}
	return spool.Stuck(spool.CodeToken, "the network accepts tokens that sites know as revoked, as after a restore: "+listNames(names), lost[0].remedy)
}

// lostTokens has the conditions of the sites whose tokens a restore has affected, by token id.
type lostTokens struct{ revoked, unrecorded map[string]spool.Condition }

// lostTokens finds the sites behind [Orphans.Fault], so that the list does not show them as ok. A nil Orphans finds none.
func (o *Orphans) lostTokens() lostTokens {
	found := lostTokens{map[string]spool.Condition{}, map[string]spool.Condition{}}
	if o == nil {
		return found
	}
	for _, l := range o.lostRevocations() {
		found.revoked[l.token] = spool.Stuck(spool.CodeToken, "the network accepts its token, which a site knows as revoked, as after a restore", l.remedy)
	}
	if o.cfg.Identity.Get().NetworkGeneration == 0 {
		return found // the network has lost no record; the member reports a token that was signed elsewhere
	}
	own := o.cfg.NetworkID()
	for _, v := range o.list(false) {
		if v.Network == own {
			found.unrecorded[v.Token.ID] = spool.Stuck(spool.CodeToken, "the network has no record of its token, as after a restore",
				message.Format("run %s; if the site must have no access, run %s instead", message.Run("sites adopt"), revokeUnrecorded(v.Token.ID).Mention()))
		}
	}
	return found
}
