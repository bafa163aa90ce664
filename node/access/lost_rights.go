package access

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// This file compares a site's token with its grant, part by part. A part that differs, although no operator has decided it
// since the token was issued, comes from a change that a restore has lost.

// The names of the parts of a site's rights, besides its scopes, [OptionPart] and [SendOptionParts]. They are
// stored in [fsm.Decisions].
const (
	PartSubdirectories = "subdirectories"
	PartLifetime       = "lifetime"
	everyPart          = "*"
	optionPrefix       = "option:"
)

// OptionPart returns the name of the part that is an option of a cluster's inbox.
func OptionPart(cluster, option string) string { return optionPrefix + cluster + "," + option }

// rightsIn returns the rights that a site's token states.
func rightsIn(t keyring.Token) httpapi.TokenRights {
	g := firstGrant(t)
	g.Revision = t.Revision
	return httpapi.TokenRights{Grant: g, Made: t.Made}
}

// switchedOn returns the parts that a grant has, apart from its lifetime.
func switchedOn(g fsm.Grant) map[string]bool {
	parts := map[string]bool{PartSubdirectories: g.Subdirectories}
	for _, scope := range g.Scopes {
		parts[scope] = true
	}
	for cluster, options := range g.ActiveOptions() {
		for _, option := range options {
			parts[OptionPart(cluster, option)] = true
		}
	}
	for part := range SendOptionParts(g.ActiveSendOptions()) {
		parts[part] = true
	}
	return parts
}

// DifferingParts returns the sorted parts in which two grants differ.
func DifferingParts(a, b fsm.Grant) (parts []string) {
	inA := switchedOn(a)
	inB := switchedOn(b)
	valuesOfA := SendOptionParts(a.ActiveSendOptions())
	valuesOfB := SendOptionParts(b.ActiveSendOptions())
	for _, part := range slices.Concat(slices.Collect(maps.Keys(inA)), slices.Collect(maps.Keys(inB))) {
		if inA[part] != inB[part] || valuesOfA[part] != valuesOfB[part] {
			parts = append(parts, part)
		}
	}
	if a.LifetimeMS/1000 != b.LifetimeMS/1000 { // tokens have a precision of one second
		parts = append(parts, PartLifetime)
	}
	return slices.Compact(slices.Sorted(slices.Values(parts)))
}

// DescribeDifference says which parts only a site's token has, and which only the network's grant has.
func DescribeDifference(network, token fsm.Grant) string {
	var inToken, inNetwork, clauses []string
	isInToken := switchedOn(token)
	values := SendOptionParts(token.ActiveSendOptions())
	for _, part := range DifferingParts(network, token) {
		switch {
		case part == PartLifetime:
			clauses = append(clauses, "the token has another lifetime")
		case values[part] != "":
			inToken = append(inToken, part+"="+values[part])
		case isInToken[part]:
			inToken = append(inToken, part)
		default:
			inNetwork = append(inNetwork, part)
		}
	}
	if len(inToken) > 0 {
		clauses = append(clauses, "only the token has "+strings.Join(inToken, " "))
	}
	if len(inNetwork) > 0 {
		clauses = append(clauses, "only the network has "+strings.Join(inNetwork, " "))
	}
	return strings.Join(clauses, ", and ")
}

// WithParts returns g with some parts as they are in from. The options of an inbox that from lacks stay as they are.
func WithParts(g, from fsm.Grant, parts []string) fsm.Grant {
	isOn := switchedOn(from)
	options := g.Options
	for _, part := range parts {
		name, isOption := strings.CutPrefix(part, optionPrefix)
		cluster, option, _ := strings.Cut(name, ",")
		switch one := (fsm.InboxOptions{cluster: {option}}); {
		case part == PartLifetime:
			g.LifetimeMS = from.LifetimeMS
			g.ExpiresMS = from.ExpiresMS
			g.HardLimit = from.HardLimit
		case part == PartSubdirectories:
			g.Subdirectories = from.Subdirectories
		case isOption && isOn[part]:
			options = options.Edited(one, nil)
		case isOption && from.Allows(keyring.ScopeCollect+cluster):
			options = options.Edited(nil, one)
		case isOption, strings.HasPrefix(part, sendOptionPrefix):
		case !isOn[part]:
			g.Scopes = slices.DeleteFunc(slices.Clone(g.Scopes), func(scope string) bool { return scope == part })
		case !slices.Contains(g.Scopes, part):
			g.Scopes = append(slices.Clone(g.Scopes), part)
		}
	}
	if config.CheckInboxOptions(options) == nil { // options from two histories may exclude each other
		g.Options = options
	}
	return withSendOptionParts(g, from, parts)
}

// WithLostChanges returns a grant with the changes that a token proves and the grant lacks, and the parts that they
// concern. Without such changes, it returns g and no parts.
func WithLostChanges(g fsm.Grant, token httpapi.TokenRights) (merged fsm.Grant, lost []string) {
	if token.Grant.Revision == 0 { // the rights of the invitation
		return g, nil
	}
	decisions := decisionsOf(g)
	isNewer := func(d fsm.Decision) bool { return d.Revision > token.Grant.Revision || d.AtS > token.Made.Unix() }
	isDecided := func(part string) bool { return isNewer(decisions[everyPart]) || isNewer(decisions[part]) }
	merged = WithParts(g, token.Grant, slices.DeleteFunc(DifferingParts(g, token.Grant), isDecided))
	if lost = DifferingParts(g, merged); len(lost) == 0 || merged.Check() != nil { // as when no scope is left
		return g, nil
	}
	return merged, lost
}

// PredatesRecord reports whether a token is older than the token that an adoption has recorded under its id. The
// adoption restarts the revisions, so such a token proves no change, even with a higher revision.
func PredatesRecord(made time.Time, record fsm.Token) bool { return made.UnixMilli() < record.MadeMS }

// withProvenRevision returns a token without its revision if it predates its record.
func (rs Records) withProvenRevision(t keyring.Token) keyring.Token {
	isLaterRecord := func(record fsm.Token) bool { return record.ID == t.ID && PredatesRecord(t.Made, record) }
	if t.Revision > 0 && slices.ContainsFunc(rs.member.View().Tokens, isLaterRecord) {
		t.Revision = 0
	}
	return t
}

// decisionsOf returns the decisions of a grant. If it has none, only its revision says which tokens are older.
func decisionsOf(g fsm.Grant) fsm.Decisions {
	if len(g.Decisions) == 0 {
		return fsm.Decisions{everyPart: {Revision: g.Revision}}
	}
	return g.Decisions
}

// Decide returns the decisions for the revision after g, in which an operator has decided some parts.
func Decide(g fsm.Grant, parts []string, at time.Time) fsm.Decisions {
	decisions := maps.Clone(decisionsOf(g))
	for _, part := range parts {
		decisions[part] = fsm.Decision{Revision: g.Revision + 1, AtS: at.Unix()}
	}
	if len(decisions) > fsm.MaxDecisions {
		return DecideAll(g, at)
	}
	return decisions
}

// DecideAll is like [Decide] for every part. No earlier token can then prove a lost change.
func DecideAll(g fsm.Grant, at time.Time) fsm.Decisions {
	return fsm.Decisions{everyPart: {Revision: g.Revision + 1, AtS: at.Unix()}}
}

// hasOtherRights reports whether a token has changed since the site's invitation, and differs from a grant.
func hasOtherRights(t keyring.Token, g fsm.Grant) bool {
	return t.Revision > 0 && len(DifferingParts(g, firstGrant(t))) > 0
}

// withheldSuccessor is like successor for a token that proves lost changes. merged is the grant g with these changes.
//
// The next token keeps the lost changes, and has the later decisions. It gains nothing else: it keeps its network key,
// because a thief of an old network key can forge any rights, and it never outlasts the record of a revocation.
func withheldSuccessor(current keyring.Token, g, merged fsm.Grant, now time.Time) (next keyring.Token, due bool) {
	next = current
	if due = len(DifferingParts(merged, firstGrant(current))) > 0; due {
		next.Scopes = merged.Scopes
		next.Revision = g.Revision
		next.Options = merged.ActiveOptions()
		next.Subdirectories = merged.Subdirectories
		next.SendOptions = merged.ActiveSendOptions()
	}
	if mayExtend := merged.Renews() && merged.LifetimeMS <= g.LifetimeMS; mayExtend && (due || isRenewalDue(current, merged, now)) {
		next.Renews = true
		next.Made = now.UTC().Truncate(time.Second)
		next.Expires = next.Made.Add(time.Duration(merged.LifetimeMS) * time.Millisecond)
		due = true
	}
	return next, due
}
