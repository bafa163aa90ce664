package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Holder is a name with all devices and tokens that have it. It has no device if its invitation is unused.
type Holder struct {
	Name    string
	Devices []httpapi.Site  // the device that is listed under Name comes first
	Tokens  []httpapi.Token // the records, newest first; a record is dropped some time after its token expires
}

// Holders is the network's sites by name, as a revocation needs them.
type Holders struct {
	table  fsm.Table
	byName map[string]*Holder  // by the name in lower case
	users  map[string][]string // the names that use a token, by its id
	// tokenNames has the name in each token that a site has presented, by its id.
	tokenNames map[string]string
	isRestored bool // the network may have lost sites, because its generation is not the first
}

// Holders combines the list of sites with the records of the network's tokens.
func (t *Tracker) Holders(tokens []httpapi.Token) Holders {
	table, _ := t.cfg.Table()
	tokenNames := map[string]string{}
	for _, e := range t.book.listed(time.Now()) {
		tokenNames[e.Token] = cmp.Or(e.WorkerOf, e.TokenName, tokenNames[e.Token])
	}
	h := newHolders(table, t.List(), tokens, tokenNames)
	h.isRestored = t.cfg.Identity.Get().NetworkGeneration > 0
	return h
}

// newHolders groups sites and tokens by name. tokenNames has the name in each token that a site has presented.
// Only that links a token to its site if the token has no grant.
func newHolders(table fsm.Table, sites []httpapi.Site, tokens []httpapi.Token, tokenNames map[string]string) Holders {
	h := Holders{table: table, byName: map[string]*Holder{}, users: map[string][]string{}, tokenNames: tokenNames}
	nameIn := func(token string) string {
		grant, _ := table.Grant(token)
		return cmp.Or(grant.Site, tokenNames[token])
	}
	for _, s := range sites { // sorted, so NAME precedes NAME~ID
		holder := h.holder(cmp.Or(nameIn(s.Token), s.Name))
		holder.Devices = append(holder.Devices, s)
		if s.Token != "" && nameIn(s.Token) == "" {
			h.users[s.Token] = append(h.users[s.Token], s.Name)
		}
	}
	tokens = slices.SortedStableFunc(slices.Values(tokens), func(x, y httpapi.Token) int { return y.Made.Compare(x.Made) })
	for _, token := range tokens {
		if name := nameIn(token.ID); name != "" {
			h.users[token.ID] = []string{name}
		}
		for _, name := range h.users[token.ID] {
			holder := h.holder(name)
			holder.Tokens = append(holder.Tokens, token)
		}
	}
	return h
}

func (h Holders) holder(name string) *Holder {
	key := strings.ToLower(name)
	if h.byName[key] == nil {
		h.byName[key] = &Holder{Name: name}
	}
	return h.byName[key]
}

// Select returns the holders that match names, node ids or patterns, sorted by name. It returns ErrNotFound
// if one of these matches nothing, and ErrConflict unless the selected sites, and no others, can be locked out.
func (h Holders) Select(patterns []string) ([]Holder, error) {
	if len(patterns) == 0 {
		return nil, httpapi.Problemf(httpapi.ErrInvalid, "sites is empty: want a name or a pattern such as shop-*")
	}
	selected := map[string]Holder{}
	holders, selectors := h.selectors()
	for _, pattern := range patterns {
		found, byName, err := matchSites(selectors, pattern)
		if errors.Is(err, httpapi.ErrNotFound) && h.isRestored {
			return nil, message.Errorf("%w; a site that a restore has lost has access, and is unknown until it calls; %s then names it", err, message.RunOnMember("status"))
		}
		if err != nil {
			return nil, err
		}
		for _, i := range found {
			holder := holders[i]
			if byName && holder.isForWorkers() && !strings.EqualFold(holder.Name, pattern) {
				return nil, httpapi.Problemf(httpapi.ErrConflict, "the worker %s shares its invitation with all workers of %s; to end them all, use the name %[2]s",
					pattern, holder.Name)
			}
			// the caller may expect the other devices to keep working
			if byName && len(holder.Devices) > 1 && !strings.EqualFold(holder.Name, pattern) {
				return nil, httpapi.Problemf(httpapi.ErrConflict, "%s is one of %d machines of the site %s, whose tokens can be revoked only together; use the name %[3]s",
					pattern, len(holder.Devices), holder.Name)
			}
			selected[holder.Name] = *holder
		}
	}
	all := slices.SortedFunc(maps.Values(selected), func(x, y Holder) int { return httpapi.CompareNames(x.Name, y.Name) })
	for _, holder := range all {
		if err := h.checkRevocable(holder, selected); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// selectors returns all holders, sorted by name, and the selector of each.
func (h Holders) selectors() (holders []*Holder, selectors []selector) {
	for _, key := range slices.Sorted(maps.Keys(h.byName)) {
		holder := h.byName[key]
		s := selector{name: holder.Name, isNameOnly: holder.isGone()}
		for _, device := range holder.Devices {
			s.aliases = append(s.aliases, device.Name, device.NodeID)
		}
		holders = append(holders, holder)
		selectors = append(selectors, s)
	}
	return holders, selectors
}

func (h Holders) checkRevocable(holder Holder, selected map[string]Holder) error {
	for _, s := range holder.Devices {
		hasRecord := slices.ContainsFunc(holder.Tokens, func(t httpapi.Token) bool { return t.ID == s.Token })
		switch {
		case s.Token == "":
			return httpapi.Problemf(httpapi.ErrConflict, "site %s connects without a token, so it has none to revoke; to lock it out, close the network with a network key "+
				"and without insecure or plain_from", s.Name)
		case !hasRecord && (s.TokenExpires == nil || time.Now().Before(*s.TokenExpires)):
			return h.unrecordedError(holder, s)
		}
	}
	for _, token := range holder.Tokens {
		others := slices.DeleteFunc(slices.Clone(h.users[token.ID]), func(name string) bool {
			_, isSelected := selected[h.byName[strings.ToLower(name)].Name]
			return isSelected
		})
		if len(others) > 0 && !token.Revoked {
			return httpapi.Problemf(httpapi.ErrConflict, "site %s shares its token with %d more, such as %s; to lock them all out, run %s",
				holder.Name, len(others), others[0], message.RunOnMember("token revoke", message.Word(token.ID)))
		}
	}
	return nil
}

// unrecordedError says how to lock out a device whose token has no record. An adoption takes only a token that names a site.
func (h Holders) unrecordedError(holder Holder, device httpapi.Site) error {
	if h.tokenNames[device.Token] == "" {
		return httpapi.Problemf(httpapi.ErrConflict, "the network has no record of the token %s of site %s; to lock the site out, replace the network key", device.Token, device.Name)
	}
	remedy := message.Format("to lock that device out, run %s while it is in contact, which also adopts the other waiting sites", revokeUnrecorded(device.Token))
	if i := slices.IndexFunc(holder.Tokens, func(t httpapi.Token) bool { return !t.Revoked }); i >= 0 {
		remedy = message.Format("%s; to lock out the site's earlier device, run %s", remedy, message.RunOnMember("token revoke").With(holder.Tokens[i].ID))
	}
	return httpapi.Problemf(httpapi.ErrConflict, "nothing was revoked, because the network has no record of the token %s of site %s, as after a restore; %s", device.Token, device.Name, remedy)
}

// Describe returns the effect of revoking the tokens of a holder.
func (h Holders) Describe(holder Holder) httpapi.RevokedSite {
	out := httpapi.RevokedSite{Name: holder.Name, Tokens: []string{}, Inboxes: []httpapi.SiteInbox{}}
	for _, token := range holder.Tokens {
		if !token.Revoked {
			out.Tokens = append(out.Tokens, token.ID)
		}
	}
	slices.Sort(out.Tokens)
	if holder.isForWorkers() {
		out.IsForWorkers = true
		return out
	}
	for _, name := range h.table.Names() {
		isReserved := func(c fsm.Collector) bool { return c.IsReservation() && slices.Contains(out.Tokens, c.Token) }
		if slices.ContainsFunc(h.table.Clusters[name].Collectors, isReserved) {
			out.Reserved = append(out.Reserved, string(name))
		}
	}
	for _, s := range holder.Devices {
		out.Backlog += s.Backlog
		out.Retained += s.Retained.Files
		for _, id := range s.Collectors {
			if c, listed := h.table.Collector(fsm.CollectorID(id)); listed {
				cluster := h.table.Clusters[c.Cluster]
				failsOver := cluster.Mode != fsm.ModeAll && len(cluster.Collectors) > 1
				out.Inboxes = append(out.Inboxes, httpapi.SiteInbox{Cluster: string(c.Cluster), Collector: id, FailsOver: failsOver})
			}
		}
	}
	return out
}

// Successor returns the request for the token of a holder's next device: its current rights, and those that r adds.
func (h Holders) Successor(holder Holder, r httpapi.SiteReplacement, now time.Time) (httpapi.TokenRequest, error) {
	if fsm.CheckIdent(holder.Name) != nil {
		return httpapi.TokenRequest{}, httpapi.Problemf(httpapi.ErrConflict, "the name of %s belongs to another node; invite the new device under a name of its own", holder.Name)
	}
	current := holder.currentToken()
	grant, isGranted := h.table.Grant(current.ID)
	if !isGranted {
		grant = impliedGrant(holder.Name, current)
	}
	// A token that was not made by invite may have further scopes, which an invitation never carries.
	scopes := slices.DeleteFunc(slices.Clone(grant.Scopes), func(scope string) bool {
		return !strings.Contains(scope, ":") && scope != fsm.ScopeWork
	})
	req := httpapi.TokenRequest{Site: holder.Name, Scopes: scopes, Subdirectories: grant.Subdirectories || r.Subdirectories}
	for _, cluster := range r.Send {
		req.Scopes = append(req.Scopes, "send:"+cluster)
	}
	for _, cluster := range r.Collect {
		req.Scopes = append(req.Scopes, "collect:"+cluster)
	}
	req.Scopes = union(req.Scopes)
	if len(req.Scopes) == 0 {
		return req, httpapi.Problemf(httpapi.ErrInvalid, "the network no longer knows any rights of site %s; add --send CLUSTER or --collect CLUSTER", holder.Name)
	}
	grant.Scopes = req.Scopes
	req.SendOptions = grant.ActiveSendOptions().Edited(r.SendOptions)
	req.Options = holder.withOwnOptions(grant.ActiveOptions().Edited(r.Options, nil), grant)
	if err := config.CheckInboxOptions(req.Options); err != nil {
		return req, httpapi.Problemf(httpapi.ErrInvalid, "%v; the new device keeps the site's options, so omit this one and change it with %s",
			err, message.RunOnMember("sites set", message.Site(holder.Name)))
	}
	switch left := time.UnixMilli(grant.ExpiresMS).Sub(now).Truncate(time.Second); {
	case r.Valid != "":
		req.Valid = r.Valid
	case grant.LifetimeMS > 0:
		req.Valid = (time.Duration(grant.LifetimeMS) * time.Millisecond).String()
		req.Renew = true
	case grant.HardLimit && left >= time.Minute:
		req.Valid = left.String()
	default:
		req.Valid = defaultLifetime.String()
		req.Renew = !grant.IsForWorkers()
	}
	return req, nil
}

// withOwnOptions adds the options that were chosen at the holder's device, for the inboxes that a grant allows. It
// omits those that contradict the given options.
func (h Holder) withOwnOptions(options fsm.InboxOptions, grant fsm.Grant) fsm.InboxOptions {
	if len(h.Devices) == 0 {
		return options
	}
	own := fsm.InboxOptions(h.Devices[0].OwnOptions)
	for _, cluster := range own.Clusters() {
		for _, option := range own[cluster] {
			with := options.Edited(fsm.InboxOptions{cluster: {option}}, nil)
			if grant.Allows("collect:"+cluster) && config.CheckInboxOptions(with) == nil {
				options = with
			}
		}
	}
	return options
}

// currentToken returns the token whose rights are the site's: the one in use, or else an unused invitation, or
// else the newest revoked token. It is zero if no record is left.
func (h Holder) currentToken() httpapi.Token {
	rank := func(t httpapi.Token) int {
		switch {
		case t.Revoked:
			return 2
		case len(h.Devices) > 0 && h.Devices[0].Token == t.ID:
			return 0
		}
		return 1
	}
	if len(h.Tokens) == 0 {
		return httpapi.Token{}
	}
	return slices.MinFunc(h.Tokens, func(x, y httpapi.Token) int { return cmp.Compare(rank(x), rank(y)) })
}

// isForWorkers reports whether the holder is an invitation for workers.
func (h Holder) isForWorkers() bool {
	return slices.Contains(h.currentToken().Scopes, fsm.ScopeWork)
}

// isGone reports whether a site was revoked and removed. Only its exact name still selects it.
func (h Holder) isGone() bool {
	return len(h.Devices) == 0 && !slices.ContainsFunc(h.Tokens, func(t httpapi.Token) bool { return !t.Revoked })
}

// union returns the sorted values of lists, without duplicates.
func union(lists ...[]string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(lists...))))
}

func (a Admin) serveRevokeSites(w http.ResponseWriter, r *admin.Request, req httpapi.SiteRevocation) error {
	holders, selected, err := a.selectHolders(r.Context(), req.Sites)
	if err != nil {
		return err
	}
	out := httpapi.RevokedSites{DryRun: req.DryRun}
	for _, holder := range selected {
		out.Sites = append(out.Sites, holders.Describe(holder))
	}
	if !req.DryRun {
		if err := a.revokeSites(r, out.Sites); err != nil {
			return err
		}
	}
	return admin.WriteJSON(w, out)
}

func parseReplacement(r *admin.Request) (httpapi.SiteReplacement, error) {
	req, err := admin.Body[httpapi.SiteReplacement](r)
	if err != nil {
		return req, err
	}
	return req, r.CheckIdents("site") // excludes patterns
}

func (a Admin) serveReplaceSite(w http.ResponseWriter, r *admin.Request, req httpapi.SiteReplacement) error {
	out, err := a.ReplaceSite(r, r.PathValue("site"), req)
	if err != nil {
		return err
	}
	return admin.WriteJSON(w, out)
}

// ReplaceSite creates the token of a site's next device, and revokes the site's other tokens. site must not be a pattern.
func (a Admin) ReplaceSite(r *admin.Request, site string, req httpapi.SiteReplacement) (out httpapi.ReplacedSite, err error) {
	holders, selected, err := a.selectHolders(r.Context(), []string{site})
	if err != nil {
		return out, err
	}
	out = httpapi.ReplacedSite{Old: holders.Describe(selected[0]), DryRun: req.DryRun}
	if devices := selected[0].Devices; len(devices) > 0 {
		out.OwnEntries = devices[0].OwnEntries
	}
	out.Request, err = holders.Successor(selected[0], req, time.Now())
	if err != nil {
		return out, err
	}
	if err := a.Tokens.CheckRequest(out.Request); err != nil {
		return out, err
	}
	if req.DryRun {
		return out, nil
	}
	// The new token comes first, so that a failure never locks a site out without an invitation. If the
	// revocation fails, no client has seen the new token, and a repeated request revokes it too.
	invitation := out.Request
	invitation.Reserve = true
	token, err := a.Tokens.NewToken(r.Context(), invitation)
	if err != nil {
		return out, err
	}
	r.ChangeLog().Info("token created by request", "token", token.ID, "scopes", token.Scopes, "expires", token.Expires, "by", token.By)
	if err := a.revokeSites(r, []httpapi.RevokedSite{out.Old}); err != nil {
		return out, err
	}
	out.Token = &token
	return out, nil
}

// selectHolders finds sites in a state that has every acknowledged change, so that no token is missed.
func (a Admin) selectHolders(ctx context.Context, patterns []string) (Holders, []Holder, error) {
	tokens, err := a.Records.Tokens(ctx)
	if err != nil {
		return Holders{}, nil, err
	}
	if err := a.Member.Confirm(ctx); err != nil {
		return Holders{}, nil, err
	}
	holders := a.Sites.Holders(tokens.Tokens)
	selected, err := holders.Select(patterns)
	return holders, selected, err
}

// revokeSites revokes the tokens of sites. When it returns nil, this member rejects them.
func (a Admin) revokeSites(r *admin.Request, sites []httpapi.RevokedSite) error {
	for i, s := range sites {
		for _, id := range s.Tokens {
			if err := a.Records.RevokeListed(r.Context(), id); err != nil {
				p := *httpapi.ProblemOf(err)
				p.Detail += fmt.Sprintf("; %d of %d sites are revoked, and %s may still connect; repeat the command", i, len(sites), s.Name)
				return &p
			}
		}
		if len(s.Tokens) > 0 {
			r.ChangeLog().Info("site revoked by request", "site", s.Name, "tokens", s.Tokens)
		}
	}
	if slices.ContainsFunc(sites, func(s httpapi.RevokedSite) bool { return len(s.Tokens) > 0 }) {
		_ = a.Member.Confirm(r.Context()) // the revocations are committed, and reach this member in any case
	}
	return nil
}

// selector has the words that select a site.
type selector struct {
	name       string
	aliases    []string // the node ids and listed names of its devices
	isNameOnly bool     // no pattern selects the site
}

// matchSites returns the indexes of the sites that an argument selects, and whether the argument is a name or
// an alias instead of a pattern. Case is ignored. It returns ErrNotFound if nothing matches.
func matchSites(sites []selector, arg string) (found []int, byName bool, err error) {
	isArg := func(word string) bool { return strings.EqualFold(word, arg) }
	i := slices.IndexFunc(sites, func(s selector) bool { return isArg(s.name) })
	if i < 0 {
		i = slices.IndexFunc(sites, func(s selector) bool { return slices.ContainsFunc(s.aliases, isArg) })
	}
	if i >= 0 {
		return []int{i}, true, nil
	}
	pattern := strings.ToLower(arg)
	if _, err := path.Match(pattern, ""); err != nil {
		return nil, false, httpapi.Problemf(httpapi.ErrInvalid, "%.120q is not a valid pattern: want a name, or a pattern such as shop-*", arg)
	}
	for i, s := range sites {
		if matches, _ := path.Match(pattern, strings.ToLower(s.name)); matches && !s.isNameOnly {
			found = append(found, i)
		}
	}
	if len(found) == 0 {
		return nil, false, message.Errorf("%w: the network has no site %.120q; %s lists the sites, and a new site needs an invitation", httpapi.ErrNotFound, arg, message.RunOnMember("sites"))
	}
	return found, false, nil
}
