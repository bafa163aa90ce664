package fleet

import (
	"fmt"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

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
		return o.visitors.get(token).isRecent(time.Now()) || usedElsewhere[token]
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
		if o.visitors.get(r.Token).isRecent(time.Now()) {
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
