package generation

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// droppedChanges describes what the state of an older generation has and the current state lacks, except revocations.
// Neither state says which side has changed, so a difference is listed even if the current value is the later one. self is
// the id of the member that has the older state.
func droppedChanges(older, current fsm.View, self string, now time.Time) []message.Text {
	return slices.Concat(droppedClusters(older, current), droppedInboxes(older, current, self), droppedTokens(older, current, now),
		droppedMembers(older, current, self))
}

func droppedClusters(older, current fsm.View) (changes []message.Text) {
	for _, name := range older.Table.Names() {
		was := older.Table.Clusters[name]
		is, exists := current.Table.Clusters[name]
		if exists && describeCluster(was) == describeCluster(is) {
			continue
		}
		now := "does not exist"
		if exists {
			now = "has " + describeCluster(is)
		}
		repeat := message.RunOnMember("clusters set", message.Word(string(name))).With("--mode", message.Word(string(was.Mode)))
		if was.Mode == fsm.ModeKey && was.Key != nil {
			repeat = repeat.With("--key", message.Word(was.Key.String()))
		}
		if was.Mode != fsm.ModeAll {
			repeat = repeat.With("--failover-after", message.Word(fsm.FormatFailover(was.FailoverAfter)))
		}
		changes = append(changes, message.Format("cluster %s had %s, and now %s; %s restores that", name, describeCluster(was), now, repeat))
	}
	return changes
}

func describeCluster(c fsm.Cluster) string {
	text := "mode " + string(c.Mode)
	if c.Mode == fsm.ModeKey && c.Key != nil {
		text += ", routing key " + c.Key.String()
	}
	if c.Mode != fsm.ModeAll {
		text += ", failover_after " + fsm.FormatFailover(c.FailoverAfter)
	}
	return text
}

func droppedInboxes(older, current fsm.View, self string) (changes []message.Text) {
	for _, name := range older.Table.Names() {
		for _, was := range older.Table.Clusters[name].Collectors {
			inbox := string(name) + " on " + ownerOf(older, was)
			is, exists := current.Table.Collector(was.ID)
			switch {
			case older.Table.IsRevoked(was.Token) || current.Table.IsRevoked(was.Token):
			case !exists:
				when := "when its node returns"
				if was.Node == self {
					when = "now"
				}
				changes = append(changes, message.Format("inbox %s is not in the newer table, so it has missed the files that were sent meanwhile; "+
					"it registers again %s, and %s on their senders can refill it", inbox, when, message.Run("resend").Mention()))
			case was.State == fsm.StateDraining && is.State != fsm.StateDraining:
				changes = append(changes, message.Format("inbox %s was draining; %s restores that", inbox, message.RunOnMember("drain", message.CollectorID(was.ID))))
			}
		}
	}
	return changes
}

// ownerOf names the node of a collector.
func ownerOf(v fsm.View, c fsm.Collector) string {
	if i := slices.IndexFunc(v.Nodes, func(n fsm.Node) bool { return n.ID == c.Node }); i >= 0 {
		return v.Nodes[i].Name
	}
	grant, _ := v.Table.Grant(c.Token)
	return cmp.Or(grant.Site, c.Address)
}

func droppedTokens(older, current fsm.View, now time.Time) (changes []message.Text) {
	for _, t := range older.Tokens {
		isValid := older.Table.WithGrant(t, now).ExpiresMS > now.UnixMilli() && !older.Table.IsRevoked(t.ID)
		if !isValid || current.HasToken(t.ID) {
			continue
		}
		if grant, _ := older.Table.Grant(t.ID); grant.Site != "" {
			changes = append(changes, message.Format("site %s has no record; %s adds it once the site has called", grant.Site, message.RunOnMember("sites adopt")))
			continue
		}
		changes = append(changes, message.Format("token %s (%s) has no record, so it stays valid and cannot be revoked; replace the network key to end it early",
			t.ID, strings.Join(t.Scopes, ", ")))
	}
	for _, was := range older.Table.Grants {
		is, exists := current.Table.Grant(was.Token)
		isRevoked := older.Table.IsRevoked(was.Token) || current.Table.IsRevoked(was.Token)
		if exists && !isRevoked && !sameRights(was, is) {
			changes = append(changes, message.Format("site %s had the rights %s, and now has %s; %s changes them", was.Site, describeRights(was), describeRights(is),
				message.Run("sites set").Mention()))
		}
	}
	return changes
}

func sameRights(a, b fsm.Grant) bool {
	return describeRights(a) == describeRights(b) && a.Site == b.Site
}

func describeRights(g fsm.Grant) string {
	var rights []string
	options := g.ActiveOptions()
	for _, scope := range slices.Sorted(slices.Values(g.Scopes)) {
		if cluster, collects := strings.CutPrefix(scope, "collect:"); collects {
			scope = strings.Join(append([]string{scope}, options[cluster]...), ",")
		}
		rights = append(rights, scope)
	}
	if g.Subdirectories {
		rights = append(rights, "subdirectories")
	}
	if !g.Renews() {
		rights = append(rights, "until "+time.UnixMilli(g.ExpiresMS).UTC().Format(time.DateOnly))
	}
	return strings.Join(rights, " ")
}

func droppedMembers(older, current fsm.View, self string) (changes []message.Text) {
	for _, was := range older.Nodes {
		isListed := slices.ContainsFunc(current.Nodes, func(n fsm.Node) bool { return strings.EqualFold(n.Name, was.Name) })
		if !isListed && was.ID != self {
			changes = append(changes, message.Format("member %s is not in the newer generation; start it, and run %s there", was.Name, message.Run("rejoin").Mention()))
		}
	}
	return changes
}
