package fleet

import (
	"context"
	"slices"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// Announced returns the addresses that sites learn, sorted by member. It returns nil until this member knows all
// members. The caller must not modify the result.
func (t *Tracker) Announced() []httpapi.MemberAddresses {
	if members := t.announced.Load(); members != nil {
		return *members
	}
	return nil
}

// Announce sets the addresses that sites learn. A member outside raft passes those of the member that it follows.
func (t *Tracker) Announce(members []httpapi.MemberAddresses) {
	if len(members) > 0 && !slices.EqualFunc(members, t.Announced(), httpapi.MemberAddresses.Equal) {
		t.announced.Store(&members)
		t.cfg.OnAnnounce()
	}
}

// announceLoop derives the addresses from raft's catalogue of members, until ctx ends. The catalogue keeps a stopped
// member. It is ignored while raft replays its log, because sites would forget the members that it still lacks.
func (t *Tracker) announceLoop(ctx context.Context) {
	for {
		raft := t.cfg.Raft.Changed()
		applied := t.cfg.Raft.FSM().Changed()
		_, configured := t.cfg.Addresses.all()
		table, _ := t.cfg.Table()
		st := t.cfg.Raft.Status()
		view := t.cfg.Raft.FSM().View()
		isListed := slices.ContainsFunc(view.Nodes, func(n fsm.Node) bool { return n.ID == t.cfg.Identity.Get().NodeID })
		isCurrent := st.LeaderID != "" && view.Table.Index >= table.Index
		if st.Role.InRaft() && isListed && (isCurrent || t.Announced() != nil) {
			t.Announce(announcement(view.Nodes, t.cfg.Addresses.Of))
		}
		select {
		case <-ctx.Done():
			return
		case <-raft:
		case <-applied:
		case <-configured:
		}
	}
}

// announcement returns the addresses of the members. If there are too many, those in site_addresses take precedence.
func announcement(nodes []fsm.Node, configured func(node string) []string) (members []httpapi.MemberAddresses) {
	room := httpapi.MaxSiteAddresses
	add := func(name string, urls ...string) {
		if len(urls) > 0 && len(urls) <= room {
			members = append(members, httpapi.MemberAddresses{Name: name, URLs: urls})
			room -= len(urls)
		}
	}
	for _, n := range nodes {
		add(n.Name, configured(n.ID)...)
	}
	for _, n := range nodes {
		if len(configured(n.ID)) == 0 && n.HTTP != "" {
			add(n.Name, "https://"+n.HTTP)
		}
	}
	slices.SortStableFunc(members, func(a, b httpapi.MemberAddresses) int { return httpapi.CompareNames(a.Name, b.Name) })
	return members
}

// redundancy compares the addresses that a site has reported with the announced ones. It returns the zero value if the
// site needs no attention.
func (e entry) redundancy(around Surroundings) (r httpapi.SiteRedundancy) {
	members := around.Announced
	hasOneAddress := len(members) == 1 && len(members[0].URLs) == 1
	if len(members) == 0 || hasOneAddress || around.Table.IsRevoked(e.Token) {
		return r
	}
	reach, reported := e.reach()
	reached := e.reachedMembers(around)
	if len(members) > 1 && len(reached) < 2 {
		r.DependsOn = append(reached, e.Server)[0]
	}
	for _, m := range members {
		hasOtherName := len(m.URLs) == 1 && slices.Contains(reached, m.Name) // such as a public name in the site's file
		for _, url := range m.URLs {
			switch {
			case slices.Contains(reach.Working, url), slices.Contains(r.Missing, url), slices.Contains(r.Unreachable, url):
			case hasOtherName && (reach.OptedOut || slices.Contains(reach.Failing, url)):
			case !slices.Contains(reach.Failing, url):
				r.Missing = append(r.Missing, url)
			case around.Running[m.Name]:
				r.Unreachable = append(r.Unreachable, url)
			}
		}
	}
	switch {
	case e.Token == "" && len(reach.Working) == 1:
		return httpapi.SiteRedundancy{Cause: httpapi.CauseNoToken, DependsOn: r.DependsOn}
	case e.Token == "", !reported && e.ClockOffsetS != 0: // a wrong clock keeps a current site from reporting
		return httpapi.SiteRedundancy{}
	case !reported:
		r.Cause = httpapi.CauseTooOld
	case len(r.Missing) > 0 && reach.OptedOut:
		r.Cause = httpapi.CauseOptedOut
	case len(r.Missing) > 0:
		r.Cause = httpapi.CausePending
	case len(r.Unreachable) > 0 || r.DependsOn != "":
		r.Cause = httpapi.CauseUnreachable
	}
	return r
}

// reach returns the site's report of its addresses, and whether it has sent one.
func (e entry) reach() (httpapi.SiteReach, bool) {
	if e.Report == nil || e.Report.Reach == nil {
		return httpapi.SiteReach{}, false
	}
	return *e.Report.Reach, true
}

// hasNewAddress reports whether a site has confirmed a further address between two reports.
func hasNewAddress(was, is *httpapi.SiteReach) bool {
	return was != nil && is != nil && slices.ContainsFunc(slices.Concat(is.Working, is.Failing), func(url string) bool {
		return !slices.Contains(was.Working, url) && !slices.Contains(was.Failing, url)
	})
}

// reachedMembers returns the running members that the site has reported to reach.
func (e entry) reachedMembers(around Surroundings) []string {
	reach, _ := e.reach()
	return slices.DeleteFunc(slices.Clone(reach.Members), func(name string) bool { return !around.Running[name] })
}
