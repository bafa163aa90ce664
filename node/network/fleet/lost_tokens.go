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

// This file finds the revocations and the records of tokens that a network has lost.
//
// A restore returns the table to the time of the backup, so a token that was revoked since then works again. The sites
// still remember: each reports the token ids that an earlier table listed as revoked and the current table does not. A
// member turns these reports into a problem for the operator. It revokes nothing by itself, because a site could
// otherwise lock out any other site with a false report.

// reportedRevocations returns the token ids that sites report as revoked, and that the table does not list as revoked.
// Each id maps to the name of a reporting site. It ignores the reports of revoked sites.
func (b *Book) reportedRevocations(table fsm.Table) map[string]string {
	b.mu.Lock()
	defer b.mu.Unlock()
	reportedBy := map[string]string{}
	for _, e := range b.entries {
		if e.Report == nil || table.IsRevoked(e.Token) {
			continue
		}
		name := cmp.Or(e.TokenName, e.NodeID)
		for _, id := range e.Report.UnlistedRevocations {
			if table.IsRevoked(id) {
				continue
			}
			// The lowest name wins, so that the message does not depend on the order of the map.
			if other := reportedBy[id]; other == "" || name < other {
				reportedBy[id] = name
			}
		}
	}
	return reportedBy
}

// lostRevocation is a token that the network accepts, although a site reports it as revoked.
type lostRevocation struct {
	token  string // the token's id
	site   string // the site that the token names, or ""; not the reporting site
	remedy message.Text
}

// lostRevocations returns the lost revocations of unexpired tokens, sorted by token id. It returns nil unless this
// member has the complete records of tokens.
func (o *Orphans) lostRevocations() (lost []lostRevocation) {
	view, complete := o.tokenView()
	if !complete {
		return nil
	}
	reportedBy := o.sites.book.reportedRevocations(view.Table)
	now := time.Now()
	for _, id := range slices.Sorted(maps.Keys(reportedBy)) {
		grant, _ := view.Table.Grant(id)
		record, isRecorded := findToken(view.Tokens, id)
		revoke := message.RunOnMember("token revoke").With(id)

		// A token that was created after the backup has lost its record too. Its last poll shows what the record was.
		lastPoll := o.visitors.get(id)
		if !isRecorded && lastPoll.isRecent(now) {
			record = lastPoll.Token
			grant = lastPoll.Grant
			revoke = revokeUnrecorded(id)
		}

		// A token with neither a record nor a recent poll has no expiry, and so counts as expired.
		hasExpired := view.Table.WithGrant(record, now).ExpiresMS < now.UnixMilli()
		if hasExpired {
			continue
		}
		reporter := message.Site(reportedBy[id])
		remedy := message.Format("if you had revoked %s, run %s; otherwise the report of %s is false, so lock that site out with %s",
			id, revoke, reporter, message.Run("sites revoke", reporter).Mention())
		lost = append(lost, lostRevocation{token: id, site: grant.Site, remedy: remedy})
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
type lostTokens struct {
	revoked    map[string]spool.Condition // the network has lost the token's revocation
	unrecorded map[string]spool.Condition // the network has lost the token's record
}

// lostTokens returns a condition for each token that [Orphans.Fault] reports as lost, so that the list of sites does
// not show its site as ok. A nil Orphans returns none.
func (o *Orphans) lostTokens() lostTokens {
	found := lostTokens{revoked: map[string]spool.Condition{}, unrecorded: map[string]spool.Condition{}}
	if o == nil {
		return found
	}
	for _, l := range o.lostRevocations() {
		found.revoked[l.token] = spool.Stuck(spool.CodeToken, "the network accepts its token, which a site knows as revoked, as after a restore", l.remedy)
	}
	if o.cfg.Identity.Get().NetworkGeneration == 0 {
		// The network was never restored, so it has lost no record. A token without one was signed elsewhere, which
		// only the member reports.
		return found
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
