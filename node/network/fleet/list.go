package fleet

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network/release"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Surroundings is what a list of sites needs to know about the rest of the network.
type Surroundings struct {
	Table     fsm.Table
	Tokens    []fsm.Token               // sorted by id; empty outside raft
	Members   []string                  // names and node ids, which no site may use as its name
	Announced []httpapi.MemberAddresses // see [Tracker.Announced]
	Running   map[string]bool           // by the name of a member
	Stopped   map[string]time.Time      // when gossip lost each member, by name
	Keys      []string                  // ids of this member's network keys
	// Receivers has the sites with a collector that the book may have no record of, by node id. They are
	// listed too, so that the limits of the book never hide a machine that receives files.
	Receivers map[string]Receiver

	lost       map[string]lostRights // by token id
	lostTokens lostTokens
}

// Receiver is what the table says about a site.
type Receiver struct {
	Token        string    // id of the token that registered its collectors
	Contact      time.Time // of their last heartbeat
	Silent       bool
	ClockOffsetS int64
}

// List returns the sites, sorted by name.
func (b *Book) List(around Surroundings) []httpapi.Site {
	now := time.Now()
	collectors := collectorsByNode(around.Table)
	entries := withReceivers(b.listed(now), around, now)
	entries, names := nameDevices(entries, around, collectors, now)
	sites := make([]httpapi.Site, len(entries))
	machines := map[string][]int{} // indexes in sites, by the id of a token that names a site
	active := map[string][]int{}   // indexes of the machines that are in contact and not locked out, by the name in their tokens
	for i, e := range entries {
		sites[i] = e.site(names[i], now)
		sites[i].Rights = e.rights(around)
		sites[i].Redundancy = e.redundancy(around)
		dropLostWork(&sites[i], around.Table, now)
		if e.WorkerOf != "" { // workers share their token
			continue
		}
		if e.TokenName != "" {
			machines[e.Token] = append(machines[e.Token], i)
		}
		if name := strings.ToLower(e.TokenName); name != "" && !e.Silent && !around.Table.IsRevoked(e.Token) && now.Before(e.TokenExpires) {
			active[name] = append(active[name], i)
		}
	}
	for i, e := range entries {
		sites[i].Collectors = slices.Sorted(slices.Values(collectors[e.NodeID]))
		sites[i].Revoked = around.Table.IsRevoked(e.Token)
		shared := e.sharedToken(sites, i, machines[e.Token])
		if rivals := active[strings.ToLower(e.TokenName)]; shared.OK() && slices.Contains(rivals, i) {
			shared = e.sharedName(sites, rivals)
			for _, rival := range rivals {
				if !entries[rival].formerDevice(around, shared).OK() { // a new invitation would lock out that successor
					shared = spool.Stuck(shared.Code, shared.Reason, message.Format("follow the remedy of %s, which is the newer device", sites[rival].Name))
				}
			}
		}
		sites[i].SetCondition(e.condition(sites[i], shared, around, now))
	}
	findCutOff(entries, around, now).explainSilence(sites)
	slices.SortFunc(sites, func(x, y httpapi.Site) int { return httpapi.CompareNames(x.Name, y.Name) })
	return sites
}

// collectorsByNode returns the ids of the collectors in a table, by node id.
func collectorsByNode(table fsm.Table) map[string][]string {
	collectors := map[string][]string{}
	for _, cluster := range table.Clusters {
		for _, c := range cluster.Collectors {
			collectors[c.Node] = append(collectors[c.Node], string(c.ID))
		}
	}
	return collectors
}

// listed returns copies of the entries that are not removed, without their heartbeats and runs.
func (b *Book) listed(now time.Time) []entry {
	b.mu.Lock()
	defer b.mu.Unlock()
	entries := make([]entry, 0, len(b.entries))
	for _, e := range b.entries {
		if one := *e; !e.Removed {
			one.Silent = b.isSilentLocked(e, now)
			one.Beats = nil
			one.runs = nil
			one.clones = e.runs.cloneAddresses(now)
			entries = append(entries, one)
		}
	}
	return entries
}

// withReceivers adds an entry for each receiver that has none. The site's name comes from another entry with the
// same token, or else from the token's grant.
func withReceivers(entries []entry, around Surroundings, now time.Time) []entry {
	if len(around.Receivers) == 0 {
		return entries
	}
	missing := maps.Clone(around.Receivers)
	byToken := map[string]httpapi.SiteRecord{}
	for _, e := range entries {
		delete(missing, e.NodeID)
		if e.Token != "" {
			byToken[e.Token] = e.SiteRecord
		}
	}
	for node, r := range missing {
		grant, _ := around.Table.Grant(r.Token)
		record := httpapi.SiteRecord{
			NodeID:       node,
			Contact:      r.Contact.UTC(),
			Silent:       r.Silent,
			ClockOffsetS: r.ClockOffsetS,
			Token:        r.Token,
			TokenName:    cmp.Or(byToken[r.Token].TokenName, grant.Site),
			TokenExpires: byToken[r.Token].TokenExpires,
		}
		if grant.IsForWorkers() {
			record.TokenName = grant.NameOf(node)
			record.WorkerOf = grant.Site
		}
		entries = append(entries, entry{heard: now, SiteRecord: record})
	}
	return entries
}

// sharedToken returns the condition of sites[self], the entry's site, if several machines use a token that
// was issued for one site. machines has their indexes. If all others are silent, the machine that has the
// site's name has replaced them, and only they have a problem.
func (e entry) sharedToken(sites []httpapi.Site, self int, machines []int) spool.Condition {
	if len(machines) < 2 {
		return spool.Condition{}
	}
	isActiveOther := func(i int) bool { return i != self && !sites[i].Silent }
	if sites[self].Verified && !slices.ContainsFunc(machines, isActiveOther) {
		return spool.Condition{}
	}
	remedy := message.Format("run %s, which locks them all out, and give the invitation to the site's own machine", e.replaceCommand())
	if sites[self].Silent && !sites[self].Verified {
		remedy = message.Format("if this machine was replaced, run %s", removeCommand(sites[self].Name))
	}
	return spool.Stuck(spool.CodeToken, fmt.Sprintf("%d machines use its token %s, which was issued for one site: %s", len(machines), e.Token, machineNames(sites, machines)), remedy)
}

// sharedName returns the condition of the entry's site if several working machines were invited under its name.
// machines has their indexes.
func (e entry) sharedName(sites []httpapi.Site, machines []int) spool.Condition {
	if len(machines) < 2 {
		return spool.Condition{}
	}
	return spool.Stuck(spool.CodeToken, fmt.Sprintf("%d machines were invited as %s, so they count as one sender: %s", len(machines), e.TokenName, machineNames(sites, machines)),
		message.Format("run %s, which locks them all out, and give the invitation to the site's own machine; invite each other machine under its own name", e.replaceCommand()))
}

func (e entry) replaceCommand() message.Command {
	return message.RunOnMember("invite", message.Site(e.TokenName)).With("--replace")
}

func removeCommand(site string) message.Command {
	return message.RunOnMember("sites rm", message.Site(site))
}

// machineNames lists the first few of the sites with the given indexes.
func machineNames(sites []httpapi.Site, machines []int) string {
	const maxNamed = 3
	var names []string
	for _, i := range machines[:min(len(machines), maxNamed)] {
		names = append(names, sites[i].Name)
	}
	if len(machines) > maxNamed {
		names = append(names, "…")
	}
	return strings.Join(names, ", ")
}

// site converts the entry, except for its condition and its collectors.
func (e entry) site(name string, now time.Time) httpapi.Site {
	s := httpapi.Site{
		Name:         name,
		NodeID:       e.NodeID,
		Verified:     name == e.TokenName,
		LastContact:  e.Contact,
		Silent:       e.Silent || !e.Restored.IsZero(),
		Restored:     e.Restored,
		FirstSeen:    e.FirstSeen,
		Address:      e.Address,
		Server:       e.Server,
		Token:        e.Token,
		ClockOffsetS: e.ClockOffsetS,
	}
	s.WorkerOf = e.WorkerOf
	s.LastSent = timeOrNil(e.LastSent)
	s.LastReceived = timeOrNil(e.LastReceived)
	if now.Before(s.LastContact) { // the clock of another member is ahead
		s.LastContact = e.heard.UTC()
	}
	if !e.TokenExpires.IsZero() {
		s.TokenExpires = new(e.usableUntil(now))
	}
	r := e.Report
	if r == nil {
		return s
	}
	s.Reported = r.At
	s.Version = r.Version
	s.Backlog = r.Files
	s.Dead = r.Dead
	s.Sends = slices.Clone(r.Sends)
	s.Stages = r.Jobs.List()
	s.FailedAt = r.Jobs.Failures()
	s.Managed = r.Managed
	s.Unopened = slices.Clone(r.Unopened)
	s.Overridden = slices.Clone(r.Overridden)
	s.FixedOptions = maps.Clone(r.FixedOptions)
	s.AppliesSendOptions = r.AppliesSendOptions
	s.Windows = r.Windows
	s.Host = r.Host
	s.Retained = r.Retained.After(now.Sub(r.At))
	s.OwnEntries = slices.Clone(r.OwnEntries)
	s.OwnOptions = maps.Clone(r.OwnOptions)
	if r.Files > 0 {
		s.Oldest = new(r.At.Add(-time.Duration(r.OldestS) * time.Second))
	}
	for _, one := range r.Spools {
		out := httpapi.Spool{Name: one.Name, Kind: one.Kind, Queued: one.Files, Dead: one.Dead, Targets: []httpapi.Target{}}
		one.Fill(&out)
		out.Clusters = one.Clusters
		if s.Silent && out.Account != nil {
			out.Account.BytesPerS = 0
			out.Account.LeftS = 0
		}
		out.Retained = one.Retained.After(now.Sub(r.At))
		if out.Account != nil {
			out.Account.Jobs = httpapi.SiteJobs(*out.Account, out.Retained)
		}
		out.Work = one.Work.After(now.Sub(r.At))
		if one.Files > 0 {
			out.OldestS = max(0, now.Sub(r.At).Seconds()) + float64(one.OldestS)
		}
		if one.Kind == httpapi.KindInbox && one.Dead > 0 {
			out.Each = &httpapi.EachCounts{Dead: one.Dead}
		}
		out.SetCondition(one.Condition(r.At))
		s.Spools = append(s.Spools, out)
	}
	return s
}

// condition returns the worst of what the site has reported and what the members observe.
func (e entry) condition(s httpapi.Site, sharedToken spool.Condition, around Surroundings, now time.Time) spool.Condition {
	if e.hasEnded() { // the loss must outlast the token
		ended := spool.Stuck(spool.CodeEnded, e.Report.Reason,
			message.Format("start the site again if its outbox still exists; otherwise the files are lost, so produce them again and run %s", removeCommand(s.Name)))
		ended.Since = s.LastContact
		return ended
	}
	if isVanishing(s, around.Table) { // its last report is obsolete, and the senders report the jobs that wait
		return spool.Condition{}
	}
	var token, tooOld, silence, reported spool.Condition
	if isTooOld(e.Report) {
		tooOld = release.Refusal(s.Name)
	}
	if s.Revoked {
		token = spool.Stuck(spool.CodeToken, fmt.Sprintf("its token %s was revoked", e.Token), e.lockedOutRemedy(s, around.Table))
	} else if s.TokenExpires != nil && now.After(*s.TokenExpires) {
		token = spool.Stuck(spool.CodeToken, fmt.Sprintf("its token %s has expired", e.Token), e.lockedOutRemedy(s, around.Table))
		token.Since = *s.TokenExpires
	}
	if !e.Restored.IsZero() {
		silence = e.notReturned(s)
	} else if e.Silent {
		silence = spool.Waiting(spool.CodeSilent, "silent: no contact since "+s.LastContact.Format(time.RFC3339),
			message.Format("check the site's power and its link; if the site is retired, run %s", removeCommand(s.Name)))
		silence.Since = s.LastContact
	}
	if e.Report != nil {
		reported = e.Report.Condition(e.Report.At)
	}
	return spool.Worst(token, around.lostTokens.revoked[e.Token], e.cloned(), tooOld,
		e.formerDevice(around, spool.Worst(sharedToken, reported)), sharedToken,
		around.lostTokens.unrecorded[e.Token], around.lost[e.Token].condition(), clockCondition(s), silence, reported)
}

// usableUntil returns when the site's token expires. After its lifetime was shortened, a site that has missed the
// renewal falls back to the token in its token file, so the expiry of that token counts.
func (e entry) usableUntil(now time.Time) time.Time {
	if r := e.Report; r != nil && r.FallbackExpires.After(e.TokenExpires) && (e.Silent || now.After(e.TokenExpires)) {
		return r.FallbackExpires
	}
	return e.TokenExpires
}
