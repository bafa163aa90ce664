package fleet

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Heir identifies a device by its token, which names a site.
type Heir struct {
	Site, Token string
}

// Inheritance returns the collectors of a cluster that a device may take over, because they belong to former
// devices of its site or are reserved for it. Collectors whose site is proven by a token come first.
func (t *Tracker) Inheritance(table fsm.Table, cluster fsm.ClusterName, heir Heir) []fsm.CollectorID {
	var proven, others []fsm.CollectorID
	for _, c := range table.Clusters[cluster].Collectors {
		switch owner := t.book.ownerOf(table, c); {
		case !heir.succeeds(table, c, owner):
		case owner.TokenName != "":
			proven = append(proven, c.ID)
		default:
			others = append(others, c.ID)
		}
	}
	return slices.Concat(proven, others)
}

// ReservedID returns the id that an invitation reserves, in the form of a derived id. It depends only on the names, so
// that a later invitation gets the files that were kept for a revoked one.
func ReservedID(cluster fsm.ClusterName, site string) fsm.CollectorID {
	sum := sha256.Sum256([]byte(strings.ToLower(site) + "\x00" + string(cluster)))
	return fsm.CollectorID(fmt.Sprintf("%.80s-%x", cluster, sum[:6]))
}

// contested returns the collector that another device of a caller's site has taken over from its invitation. The caller
// cannot derive that id, and must contend for it as for a derived one, instead of adding a second inbox.
func contested(table fsm.Table, cluster fsm.ClusterName, caller httpapi.Caller) []fsm.CollectorID {
	c, _ := table.Clusters[cluster].Collector(ReservedID(cluster, caller.Site))
	if owner, _ := table.Grant(c.Token); c.Node == caller.Node || !strings.EqualFold(owner.Site, caller.Site) {
		return nil
	}
	return []fsm.CollectorID{c.ID}
}

// Inherits reports whether a device may take over a collector; see [Tracker.Inheritance].
func (t *Tracker) Inherits(table fsm.Table, c fsm.Collector, heir Heir) bool {
	return heir.succeeds(table, c, t.book.ownerOf(table, c))
}

// succeeds reports whether a collector's owner had the heir's name and can no longer connect. A device that
// may still use its token never loses a collector, so a copy of an invitation cannot divert a site's files.
func (h Heir) succeeds(table fsm.Table, c fsm.Collector, owner httpapi.SiteRecord) bool {
	name, _ := requestedName(owner)
	grant, _ := table.Grant(h.Token)
	switch {
	case grant.IsForWorkers(): // with effort, a worker could choose a key pair that gives it the name of a site
		return false
	case !c.External || h.Site == "" || !strings.EqualFold(name, h.Site):
		return false
	case h.Token == "" || table.IsRevoked(h.Token):
		return false
	case c.IsReservation():
		return true
	case h.Token == owner.Token: // the site has lost its data directory
		return isSuperseded(table, owner)
	case c.Token != "" && c.Token != owner.Token && !table.IsRevoked(c.Token): // the record is out of date
		return false
	}
	return isLockedOut(table, owner, time.Now())
}

// ownerOf returns the name and the token of a collector's node. Without a record, they come from the table.
func (b *Book) ownerOf(table fsm.Table, c fsm.Collector) httpapi.SiteRecord {
	b.mu.Lock()
	defer b.mu.Unlock()
	if e := b.entries[c.Node]; e != nil && !e.Removed {
		return httpapi.SiteRecord{NodeID: c.Node, Token: e.Token, TokenName: e.TokenName, TokenExpires: e.TokenExpires, Report: e.Report}
	}
	grant, _ := table.Grant(c.Token)
	return httpapi.SiteRecord{NodeID: c.Node, Token: c.Token, TokenName: grant.NameOf(c.Node)}
}

// isLockedOut reports whether the token of a site's last contact is revoked, has expired or belongs to another node.
func isLockedOut(table fsm.Table, r httpapi.SiteRecord, now time.Time) bool {
	hasExpired := !r.TokenExpires.IsZero() && now.After(r.TokenExpires)
	return table.IsRevoked(r.Token) || hasExpired || isSuperseded(table, r)
}

// nameDevices returns the entries to list, and their names. A device that is locked out loses its name to the
// site's next device, and is then listed only while it has a collector.
func nameDevices(entries []entry, around Surroundings, collectors map[string][]string, now time.Time) (listed []entry, names []string) {
	assigned := assignNames(entries, around.Members, func(e entry) bool { return isLockedOut(around.Table, e.SiteRecord, now) })
	holders := map[string]int{} // indexes in listed, by verified name
	for i, e := range entries {
		requested, _ := requestedName(e.SiteRecord)
		key := strings.ToLower(requested)
		holder, isHeld := holders[key]
		if isHeld && len(collectors[e.NodeID]) == 0 && isLockedOut(around.Table, e.SiteRecord, now) {
			listed[holder].inheritTransfers(e)
			continue
		}
		if !isHeld && assigned[i] == e.TokenName { // assignNames sorts the name's holder first
			holders[key] = len(listed)
		}
		listed = append(listed, e)
		names = append(names, assigned[i])
	}
	return listed, names
}

// lockedOutRemedy returns the next step for a device whose token is revoked or has expired.
func (e entry) lockedOutRemedy(s httpapi.Site, table fsm.Table) message.Text {
	switch {
	case strings.Contains(s.Name, "~"):
		return message.Format("another device has its name; unless that device is about to take over its inboxes, run %s", removeCommand(s.Name))
	case e.TokenName == "":
		return message.Format("give the site a token from %s with the scopes of its old token, and reload it", message.RunOnMember("token new").With("--site", message.Site(s.Name)))
	}
	return httpapi.LockedOutRemedy(table, s.Name, e.Token)
}

// removeDevice removes a device from the list, together with the former devices of its site that it has hidden.
func (t *Tracker) removeDevice(node string) {
	table, _ := t.cfg.Table()
	now := time.Now()
	collectors := collectorsByNode(table)
	entries := t.book.listed(now)
	i := slices.IndexFunc(entries, func(e entry) bool { return e.NodeID == node })
	if i < 0 {
		return
	}
	t.recordNames()
	site := entries[i].TokenName
	isHolder := site != "" && slices.ContainsFunc(t.List(), func(s httpapi.Site) bool { return s.NodeID == node && s.Verified })
	t.book.Remove(node)
	for _, e := range entries {
		name, _ := requestedName(e.SiteRecord)
		if isHolder && strings.EqualFold(name, site) && isLockedOut(table, e.SiteRecord, now) && len(collectors[e.NodeID]) == 0 {
			t.book.Remove(e.NodeID)
		}
	}
}

// catchUpTime is how long a member that has just found its leader waits for the records of the other members.
const catchUpTime = 3 * time.Second

// serveFirstDevice lets a site with an empty data directory distinguish its first start from a loss of that directory.
func (a Admin) serveFirstDevice(w http.ResponseWriter, r *admin.Request) error {
	if err := a.Member.Confirm(r.Context()); err != nil {
		return err
	}
	caller := r.Caller()
	table, _ := a.Sites.cfg.Table()
	// A network that does not know the token has lost its records, and possibly an earlier device with them.
	if _, isKnown := table.Grant(caller.Token); !isKnown || caller.Site == "" {
		return admin.WriteJSON(w, httpapi.FirstDevice{})
	}
	isFirst, err := a.Sites.book.isOnlyDevice(r.PathValue("site"), caller.Site)
	if err != nil {
		return err
	}
	return admin.WriteJSON(w, httpapi.FirstDevice{First: isFirst})
}

// isOnlyDevice reports whether a node is the only device that a site has had, including removed devices. It fails until
// the book has recorded the node, because the site's next device must find that record.
func (b *Book) isOnlyDevice(node, site string) (bool, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for id, e := range b.entries {
		hasName := strings.EqualFold(e.TokenName, site) || strings.EqualFold(e.RemovedName, site)
		if hasName && id != node {
			return false, nil
		}
	}
	if own := b.entries[node]; own == nil || own.TokenName != site {
		return false, httpapi.Problemf(httpapi.ErrConflict, "member %s has no report from this machine yet", b.server)
	}
	if b.epoch == "" || time.Since(b.epochBegan) < catchUpTime+b.slack {
		return false, httpapi.Problemf(httpapi.ErrConflict, "member %s is still collecting the records of the sites", b.server)
	}
	return true, nil
}
