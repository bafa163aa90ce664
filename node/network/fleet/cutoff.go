package fleet

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	// minWithCause is how many sites must fall silent if the members know a cause. Without one, it takes minWithoutCause
	// sites, and at least half of those that were in contact.
	minWithCause, minWithoutCause = 2, 3
	// detectionTime covers the delay with which gossip notices the failure of a member.
	detectionTime = 10 * time.Second
)

// cutOff is a group of sites without contact, with the cause at the centre.
type cutOff struct {
	sites  []entry
	shared string // what the sites have in common
	remedy message.Text
}

// findCutOff returns the sites that the centre has cut off. The result has no sites if there is no such group.
func findCutOff(entries []entry, around Surroundings, now time.Time) cutOff {
	admitted := matching(entries, func(e entry) bool {
		hasValidToken := !around.Table.IsRevoked(e.Token) && (e.TokenExpires.IsZero() || now.Before(e.usableUntil(now)))
		return e.Server != "" && hasValidToken && !e.hasEnded() && e.WorkerOf == ""
	})
	slices.SortFunc(admitted, func(a, b entry) int { return a.Contact.Compare(b.Contact) })
	if c := byRemovedKey(admitted, around); len(c.sites) > 0 { // the cause is certain, even before a site is silent
		return c
	}
	silent := matching(admitted, func(e entry) bool { return e.Silent })
	if len(silent) < minWithCause {
		return cutOff{}
	}
	for _, c := range []cutOff{byLostMember(silent, around), byRestart(silent, entries)} {
		if len(c.sites) >= minWithCause {
			return c
		}
	}
	return byCoincidence(silent, entries)
}

// byRemovedKey finds the sites whose tokens were signed by a network key that this member no longer has.
func byRemovedKey(entries []entry, around Surroundings) cutOff {
	key, sites := largestGroup(entries, func(e entry) string { return e.missingKey(around.Keys) })
	shared := "all have tokens"
	if len(sites) == 1 {
		shared = "it has a token"
	}
	return cutOff{sites, shared + " of the network key " + key + ", which was removed",
		message.Format("put that network key back with %s on every member, and follow %s; or give each site a new invitation with %s",
			message.RunOnMember("key add", message.Choice("FILE")), message.RunOnMember("key status"),
			message.RunOnMember("invite", message.Choice("NAME")).With("--replace"))}
}

// missingKey returns the network key of the site's token if a member with the given network keys lacks it, or else "".
func (e entry) missingKey(keys []string) string {
	if len(keys) == 0 || slices.Contains(keys, e.TokenKey) {
		return ""
	}
	return e.TokenKey
}

// byLostMember finds the sites that fell silent when their member stopped.
func byLostMember(silent []entry, around Surroundings) cutOff {
	member, sites := largestGroup(silent, func(e entry) string {
		stopped, isKnown := around.Stopped[e.Server]
		switch {
		case around.Running[e.Server]:
		case isKnown && stopped.Sub(e.heard).Abs() <= e.window():
			return e.Server
		case !isKnown && len(e.reachedMembers(around)) == 0 && !e.isHabitual(): // removed, or stopped before this member started
			return e.Server
		}
		return ""
	})
	return cutOff{sites, "all used the member " + member + ", which is not running",
		message.Format("start %s, or lead its address to another member; %s says why the sites use no other member", member, message.RunOnMember("sites"))}
}

// byRestart finds the sites that were in contact with this member until it stopped, if most have not returned.
func byRestart(silent, all []entry) cutOff {
	sites := matching(silent, func(e entry) bool { return e.awaited.Equal(e.Contact) && !e.isHabitual() })
	if len(sites) == 0 || 2*len(sites) <= len(matching(all, func(e entry) bool { return !e.awaited.IsZero() })) {
		return cutOff{}
	}
	return cutOff{sites, "none has returned since the member " + sites[0].Server + " restarted",
		message.Format("check that %s still has the name, port and network key that the sites know, and that its firewall admits them", sites[0].Server)}
}

// byCoincidence finds the latest group of sites that fell silent at the same unusual time. silent is sorted by contact.
func byCoincidence(silent, all []entry) cutOff {
	unusual := matching(silent, func(e entry) bool { return e.hasKnownHabits() && !e.isHabitual() })
	var contacts []time.Time
	for _, e := range all {
		contacts = append(contacts, e.Contact)
	}
	slices.SortFunc(contacts, time.Time.Compare)
	for last := len(unusual) - 1; last >= minWithoutCause-1; last-- {
		from := unusual[last].Contact.Add(-unusual[last].window())
		first, _ := slices.BinarySearchFunc(unusual, from, func(e entry, t time.Time) int { return e.Contact.Compare(t) })
		absent, _ := slices.BinarySearchFunc(contacts, from, time.Time.Compare)
		if sites := unusual[first : last+1]; len(sites) >= minWithoutCause && 2*len(sites) >= len(all)-absent {
			return cutOff{sites, sharedPath(sites), message.Of("check the centre's internet link, its firewall and the DNS names of the members; then check what else the sites share, such as a provider")}
		}
	}
	return cutOff{}
}

// sharedPath describes the member and the address through which all sites have connected.
func sharedPath(sites []entry) string {
	text := "they used several members"
	if member, same := largestGroup(sites, func(e entry) string { return e.Server }); len(same) == len(sites) {
		text = "all used the member " + member
	}
	if address, same := largestGroup(sites, func(e entry) string { return e.Address }); len(same) == len(sites) {
		text += ", and connected from " + address
	}
	return text
}

// window is how far apart the last contacts of two sites can be if one event has cut off both.
func (e entry) window() time.Duration {
	return 2*time.Duration(e.EveryMS)*time.Millisecond + detectionTime
}

// condition returns the problem of the whole group.
func (c cutOff) condition() spool.Condition {
	const maxNamed = 3
	if len(c.sites) == 0 {
		return spool.Condition{}
	}
	var names []string
	for _, e := range c.sites {
		names = append(names, cmp.Or(e.TokenName, cmp.Or(e.Report, &httpapi.StoredReport{}).Name, e.NodeID))
	}
	slices.SortFunc(names, httpapi.CompareNames)
	if len(names) > maxNamed {
		names = append(names[:maxNamed], "…")
	}
	count := fmt.Sprintf("%d sites are", len(c.sites))
	if len(c.sites) == 1 {
		count = "1 site is"
	}
	out := spool.Stuck(spool.CodeCutOff, fmt.Sprintf("%s cut off from the centre (%s): %s",
		count, strings.Join(names, ", "), c.shared), c.remedy)
	out.Since = c.sites[len(c.sites)-1].Contact
	return out
}

// explainSilence sets CutOff on the sites of the group. The remedy for a silent one then names the centre, instead of the
// site's own power and link.
func (c cutOff) explainSilence(sites []httpapi.Site) {
	group := map[string]bool{}
	for _, e := range c.sites {
		group[e.NodeID] = true
	}
	for i := range sites {
		s := &sites[i]
		s.CutOff = group[s.NodeID]
		if s.CutOff && s.Code == spool.CodeSilent {
			silence := spool.Waiting(spool.CodeSilent, s.Reason, c.remedy)
			silence.Since = s.SilentSince()
			s.SetCondition(silence)
		}
	}
}

// CutOff returns a stuck condition if many sites have fallen silent for a cause at the centre, or if the network key
// of any site was removed. It does not block.
func (t *Tracker) CutOff() spool.Condition {
	now := time.Now()
	entries := t.book.listed(now)
	keys := t.cfg.Keys()
	if !slices.ContainsFunc(entries, func(e entry) bool { return e.Silent || e.missingKey(keys) != "" }) {
		return spool.Condition{}
	}
	return findCutOff(entries, t.surroundings(), now).condition()
}

func matching(entries []entry, keep func(entry) bool) (kept []entry) {
	for _, e := range entries {
		if keep(e) {
			kept = append(kept, e)
		}
	}
	return kept
}

// largestGroup returns the most frequent label other than "", and its entries.
func largestGroup(entries []entry, labelOf func(entry) string) (label string, group []entry) {
	groups := map[string][]entry{}
	for _, e := range entries {
		if one := labelOf(e); one != "" {
			groups[one] = append(groups[one], e)
		}
	}
	for _, one := range slices.Sorted(maps.Keys(groups)) {
		if len(groups[one]) > len(group) {
			label = one
			group = groups[one]
		}
	}
	return label, group
}
