package fleet

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// visitLifetime is how long a poll counts. It exceeds the longest delay of a site that rejects its server.
const visitLifetime = 20 * time.Minute

// Visit is a site's poll with a valid token.
type Visit struct {
	Token   fsm.Token // the record that the token would have
	Grant   fsm.Grant // likewise; it has no Site if the token names none
	Address string    // IP address
	// Network is the network id that the site states. It is empty for a new site.
	Network string
	// IsLongPoll is false for a site's first poll after a failure. The site continues with long polls only if it
	// has accepted the table in the response.
	IsLongPoll bool
}

// visitor is the last visit with a token. Its Network is the best evidence so far, and empty if there is none.
type visitor struct {
	Visit
	at time.Time // zero until the first poll
	// hasChecked is set after a poll that was not long. Before that, a long poll may be meant for a previous member at this address.
	hasChecked bool
}

func (v visitor) name() string { return cmp.Or(v.Grant.Site, "token "+v.Token.ID) }

// isCalled reports whether name is the site's name or the id of its token. A replaced device has the name of its successor.
func (v visitor) isCalled(name string) bool {
	return name == v.Token.ID || strings.EqualFold(name, v.name())
}

// isForeign reports whether the site is known to belong to a network other than own.
func (v visitor) isForeign(own string) bool { return v.Network != "" && v.Network != own }

// isUnrecorded reports whether the token names a site and has no record.
func (v visitor) isUnrecorded(view fsm.View) bool {
	return v.Grant.Site != "" && !view.HasToken(v.Token.ID)
}

// visitors remembers the last visit with each token. Only the network key can create tokens, which bounds its size.
// The zero value is empty. Safe for concurrent use.
type visitors struct {
	mu      sync.Mutex
	byToken map[string]visitor
}

func (vs *visitors) update(token string, change func(*visitor)) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	if vs.byToken == nil {
		vs.byToken = map[string]visitor{}
	}
	v := vs.byToken[token]
	change(&v)
	vs.byToken[token] = v
}

func (vs *visitors) get(token string) visitor {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	return vs.byToken[token]
}

// record records a poll at a member of the network own.
func (vs *visitors) record(visit Visit, own string, now time.Time) {
	vs.update(visit.Token.ID, func(v *visitor) {
		if visit.IsLongPoll && v.hasChecked {
			visit.Network = own
		}
		*v = visitor{visit, now, v.hasChecked || !visit.IsLongPoll}
	})
}

// recent returns the visitors that have polled lately and that match, sorted by name.
func (vs *visitors) recent(now time.Time, matches func(visitor) bool) (found []visitor) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	for _, v := range vs.byToken {
		if now.Sub(v.at) < visitLifetime && v.Token.ExpiresMS > now.UnixMilli() && matches(v) {
			found = append(found, v)
		}
	}
	slices.SortFunc(found, func(a, b visitor) int {
		return cmp.Or(httpapi.CompareNames(a.name(), b.name()), cmp.Compare(a.Token.ID, b.Token.ID))
	})
	return found
}

// Orphans finds the sites that contact a member although its network does not know them, as after the loss of the only
// member. Such sites wait for an adoption. Safe for concurrent use.
type Orphans struct {
	cfg      TrackerConfig
	sites    *Tracker
	visitors visitors
}

// NewOrphans returns the Orphans of the member that has the given Tracker, whose list then shows them. Call it before
// the Tracker is used.
func NewOrphans(sites *Tracker) *Orphans {
	sites.orphans = &Orphans{cfg: sites.cfg, sites: sites}
	return sites.orphans
}

// CheckVisit records a site's poll. It returns ErrWrongNetwork if the site states another network, and ErrNoLeader if
// only the site has one. It returns ErrUnavailable to make a site repeat its first poll.
func (o *Orphans) CheckVisit(visit Visit) error {
	own := o.cfg.NetworkID()
	if own == "" {
		return o.checkCall(visit)
	}
	o.visitors.record(visit, own, time.Now())
	if visit.Network != "" && visit.Network != own {
		return httpapi.Problemf(httpapi.ErrWrongNetwork, "member %s belongs to another network (%s), but this node belongs to network %s", o.cfg.Name, own, visit.Network)
	}
	if o.needsFirstPoll(o.visitors.get(visit.Token.ID)) {
		return httpapi.Problemf(httpapi.ErrUnavailable, "member %s has no record of this node's token, and needs the id of its network", o.cfg.Name)
	}
	return nil
}

// needsFirstPoll reports whether a site waits for an adoption, but this member has missed the poll in which the site
// states its network. A node serves its saved table before its member is open, and such polls are not recorded.
func (o *Orphans) needsFirstPoll(v visitor) bool {
	if v.hasChecked || v.Network != "" {
		return false
	}
	view, complete := o.tokenView()
	return complete && v.isUnrecorded(view)
}

// tokenView returns raft's state. Only a raft member that has caught up has the complete records of tokens.
func (o *Orphans) tokenView() (view fsm.View, complete bool) {
	view = o.cfg.Raft.FSM().View()
	table, _ := o.cfg.Table()
	return view, o.cfg.Raft.Status().Role.InRaft() && view.NetworkID != "" && view.Table.Index >= table.Index
}

// list returns the sites that wait for an adoption. They belong to another network, or their tokens name a site
// and have no record. withUndecided adds the sites that have neither stated a network nor accepted this one.
func (o *Orphans) list(withUndecided bool) []visitor {
	view, complete := o.tokenView()
	if !complete {
		return nil
	}
	table, _ := o.cfg.Table()
	return o.visitors.recent(time.Now(), func(v visitor) bool {
		if table.IsRevoked(v.Token.ID) {
			return false
		}
		isUndecided := v.Network == ""
		return v.isUnrecorded(view) || v.isForeign(view.NetworkID) || (withUndecided && isUndecided)
	})
}

// usedTokens returns a function that reports whether a device with a token has recently contacted any member.
func (o *Orphans) usedTokens() func(token string) bool {
	hasOtherMembers := len(o.cfg.Raft.Servers()) > 1
	usedElsewhere := map[string]bool{}
	for _, s := range o.sites.List() {
		pollsOtherMember := !s.Silent && s.Server != "" && s.Server != o.cfg.Name
		if hasOtherMembers && pollsOtherMember {
			usedElsewhere[s.Token] = true
		}
	}
	return func(token string) bool {
		usedHere := time.Since(o.visitors.get(token).at) < visitLifetime
		return usedHere || usedElsewhere[token]
	}
}

// CheckAccepted returns ErrWrongNetwork if the holder of a token does not use this network's table. site is the name
// in the token, or "". The network must have an id.
func (o *Orphans) CheckAccepted(token, site string) error {
	// A registration may arrive before the site's first poll.
	v := o.visitors.get(token)
	own := o.cfg.NetworkID()
	view, complete := o.tokenView()
	isUnrecorded := complete && site != "" && !view.HasToken(token)
	if v.isForeign(own) || (v.Network != own && isUnrecorded) {
		return httpapi.Problemf(httpapi.ErrWrongNetwork, "this node has not accepted the network of member %s", o.cfg.Name)
	}
	return nil
}

// HasForeign reports whether sites of another network contact this member.
func (o *Orphans) HasForeign() bool {
	return slices.ContainsFunc(o.list(false), func(v visitor) bool { return v.isForeign(o.cfg.NetworkID()) })
}

// Fault reports the sites that wait for an adoption of their tokens or of their rights. A lost revocation comes
// first, so that its token is not adopted.
func (o *Orphans) Fault() spool.Condition {
	return spool.Worst(o.lostRevocationsFault(), o.tokenFault(), o.sites.lostRightsFault())
}

func (o *Orphans) tokenFault() spool.Condition {
	orphans := o.list(false)
	own := o.cfg.Identity.Get().NetworkID
	if len(orphans) == 0 {
		return spool.Condition{}
	}
	if !slices.ContainsFunc(orphans, func(v visitor) bool { return v.Network != own }) {
		return spool.Stuck(spool.CodeNetwork, "the network has no record of the tokens of these sites, so it can neither renew nor revoke them: "+listVisitors(orphans),
			message.Format("run %s, with `--revoke NAME` for a site that must have no access", message.Run("sites adopt")))
	}
	return spool.Stuck(spool.CodeNetwork, "sites of another network with the same network key contact this member, and exchange no files with it: "+listVisitors(orphans),
		message.Format("if this node replaces the only member of their network, run %s. "+
			"If that network still has a member, set network.join to it, stop this node, move its data_dir away and start it again", message.Run("sites adopt")))
}

// listVisitors returns the first names for a message.
func listVisitors(all []visitor) string {
	var names []string
	for _, v := range all {
		names = append(names, v.name())
	}
	return listNames(names)
}

// Unadopted returns the names of the sites whose tokens or rights wait for an adoption. isKnown is false while the member
// has no leader or has not caught up.
func (o *Orphans) Unadopted() (names []string, isKnown bool) {
	_, isComplete := o.tokenView()
	isBehind := !isComplete && o.cfg.Raft.Status().Role.InRaft()
	if _, hasLeader := o.cfg.Leader(); !hasLeader || isBehind {
		return nil, false
	}
	for _, v := range o.list(false) {
		names = append(names, v.name())
	}
	for _, lost := range o.sites.lostRights() {
		names = append(names, lost.grant.Site)
	}
	return names, true
}

// UnadoptedElsewhere is like Unadopted for the sites that have contacted another member since a time, and not this member
// lately. Only that member can adopt a site's token, so the site's name includes the member.
func (o *Orphans) UnadoptedElsewhere(since time.Time) (names []string) {
	table, _ := o.cfg.Table()
	lost := o.sites.lostRights()
	for _, r := range o.sites.book.servedElsewhere(since) {
		if hasVisited := time.Since(o.visitors.get(r.Token).at) < visitLifetime; hasVisited {
			continue
		}
		if l, hasLostRights := lost[r.Token]; hasLostRights {
			names = append(names, l.grant.Site)
		} else if !o.HasToken(r.Token) && !table.IsRevoked(r.Token) {
			names = append(names, fmt.Sprintf("%s (on member %s)", r.TokenName, r.Server))
		}
	}
	return names
}

// HasToken reports whether the network has a record of a site's token. A member outside raft knows only the grants.
func (o *Orphans) HasToken(id string) bool {
	table, _ := o.cfg.Table()
	_, hasGrant := table.Grant(id)
	return hasGrant || o.cfg.Raft.FSM().View().HasToken(id)
}

// servedElsewhere returns the records of the invited sites whose last contact was with another member, and after since.
func (b *Book) servedElsewhere(since time.Time) (records []httpapi.SiteRecord) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range b.entries {
		isInvited := !e.Removed && e.TokenName != ""
		if isInvited && e.Server != b.server && e.Contact.After(since) {
			records = append(records, e.SiteRecord)
		}
	}
	return records
}

// The code below finds the revocations that a network has lost.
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
		if !isRecorded && now.Sub(lastPoll.at) < visitLifetime {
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
