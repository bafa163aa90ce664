package fleet

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// This file handles a device that was replaced after the snapshot from which a network continues. The
// snapshot has the former device's token as valid, and that device owns the site's collectors.

// adoptedBy is the creator in the record of an adopted token.
const adoptedBy = "sites adopt"

func findToken(tokens []fsm.Token, id string) (fsm.Token, bool) {
	if i, found := slices.BinarySearchFunc(tokens, id, func(t fsm.Token, id string) int { return cmp.Compare(t.ID, id) }); found {
		return tokens[i], true
	}
	return fsm.Token{}, false
}

// earlierTokens returns the ids of a site's unrevoked tokens that are not newer than the given token.
// A revoked token is not renewed, so a former device never has the newer token.
func earlierTokens(table fsm.Table, tokens []fsm.Token, site string, than fsm.Token) (ids []string) {
	for _, g := range table.Grants {
		if g.Token == than.ID || !strings.EqualFold(g.Site, site) {
			continue
		}
		if t, found := findToken(tokens, g.Token); found && !t.Revoked && t.MadeMS <= than.MadeMS {
			ids = append(ids, t.ID)
		}
	}
	return ids
}

// planFormerDevices adds the tokens of former devices to a plan, whose sites are in the order of orphans.
// A token in use is only listed, because its device may be a second machine that was invited under the same name.
func planFormerDevices(sites []httpapi.AdoptedSite, orphans []visitor, view fsm.View, isInUse func(token string) bool) {
	for i, v := range orphans {
		if view.HasToken(v.Token.ID) || sites[i].Revoked {
			continue
		}
		for _, id := range earlierTokens(view.Table, view.Tokens, v.Grant.Site, v.Token) {
			switch {
			case slices.ContainsFunc(sites, func(s httpapi.AdoptedSite) bool { return s.Token == id && s.Revoked }):
			case isInUse(id):
				sites[i].Rivals = append(sites[i].Rivals, id)
			default:
				sites[i].Supersedes = append(sites[i].Supersedes, id)
			}
		}
	}
}

// usedTokens returns a function that reports whether a device with a token has lately contacted any member.
func (o *Orphans) usedTokens() func(token string) bool {
	elsewhere := map[string]bool{}
	for _, s := range o.sites.List() {
		elsewhere[s.Token] = elsewhere[s.Token] || !s.Silent && s.Server != "" && s.Server != o.cfg.Name && len(o.cfg.Raft.Servers()) > 1
	}
	return func(token string) bool {
		return elsewhere[token] || time.Since(o.visitors.get(token).at) < visitLifetime
	}
}

// formerDevice returns the condition of a stuck device whose predecessor's revocation was lost. It takes
// precedence over the device's own remedy, a new invitation, which would lock the device out.
func (e entry) formerDevice(around Surroundings, others spool.Condition) spool.Condition {
	if others.Status != spool.StatusStuck || e.TokenName == "" {
		return spool.Condition{}
	}
	own, isRecorded := findToken(around.Tokens, e.Token)
	if !isRecorded {
		own.MadeMS = math.MaxInt64
	} else if own.By != adoptedBy {
		return spool.Condition{}
	}
	earlier := earlierTokens(around.Table, around.Tokens, e.TokenName, own)
	switch {
	case len(earlier) == 0:
		return spool.Condition{}
	case !isRecorded:
		return spool.Stuck(spool.CodeToken, "the network has no record of its token, and knows another device under its name",
			message.Format("run %s", message.RunOnMember("sites adopt")))
	}
	return spool.Stuck(spool.CodeToken, "an earlier device of the site still has a valid token",
		message.Format("if that device was replaced, run %s", message.RunOnMember("token revoke").With(earlier[0])))
}
