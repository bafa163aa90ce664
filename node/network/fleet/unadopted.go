package fleet

import (
	"fmt"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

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
