package fleet

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// defaultLifetime is the lifetime of an invitation's token unless an operator chooses another.
const defaultLifetime = 365 * 24 * time.Hour

// rightsChange is a validated request to change the rights of sites.
type rightsChange struct {
	httpapi.SiteChange
	add, remove []string      // scopes
	lifetime    time.Duration // 0 if the request has none

	lost map[string]lostRights // by token id
}

func parseRightsChange(req httpapi.SiteChange) (c rightsChange, err error) {
	invalid := func(format string, args ...any) (rightsChange, error) {
		return rightsChange{}, fmt.Errorf("%w: %s", httpapi.ErrInvalid, fmt.Sprintf(format, args...))
	}
	c = rightsChange{SiteChange: req, add: scopesOf(req.Send, req.Collect), remove: scopesOf(req.StopSend, req.StopCollect)}
	on := fsm.InboxOptions(req.Options)
	off := fsm.InboxOptions(req.StopOptions)
	clusters := slices.Concat(req.Send, req.Collect, req.StopSend, req.StopCollect,
		on.Clusters(), off.Clusters(), fsm.SendOptions(req.SendOptions).Clusters())
	switch {
	case len(req.Sites) == 0:
		return invalid("name at least one site")
	case req.Lifetime != "" && !req.Renew:
		return invalid("a lifetime applies only to tokens that renew themselves")
	case len(clusters) == 0 && req.Subdirectories == nil && !req.Renew:
		return invalid("name at least one change")
	case len(clusters) > 4*access.MaxScopes:
		return invalid("the change names more than %d clusters", 4*access.MaxScopes)
	case len(on[httpapi.EveryCluster])+len(off[httpapi.EveryCluster]) > 0:
		return invalid("an option needs the name of a cluster, because '*' has no inbox")
	}
	for _, cluster := range clusters {
		if err := fsm.CheckIdent(cluster); err != nil && cluster != httpapi.EveryCluster {
			return invalid("cluster %v", err)
		}
	}
	for _, scope := range c.add {
		if slices.Contains(c.remove, scope) {
			return invalid("the change both grants and withdraws %s", scope)
		}
	}
	if err := cmp.Or(config.CheckOptionChange(on, off), config.CheckSendOptions(req.SendOptions, false)); err != nil {
		return invalid("%v", err)
	}
	if req.Lifetime != "" {
		c.lifetime, err = time.ParseDuration(req.Lifetime)
		if err != nil || c.lifetime < access.MinValidity || c.lifetime > access.MaxValidity {
			return invalid("lifetime %.40q: want a duration from a minute to %d days", req.Lifetime, access.MaxValidity/(24*time.Hour))
		}
	}
	return c, nil
}

func scopesOf(send, collect []string) (scopes []string) {
	for _, cluster := range send {
		scopes = append(scopes, keyring.ScopeSend+cluster)
	}
	for _, cluster := range collect {
		scopes = append(scopes, keyring.ScopeCollect+cluster)
	}
	return scopes
}

// grantStep is the effect of a change on one grant.
type grantStep struct {
	grantChange
	isChange      bool
	before, after fsm.Grant // the rights that the operator sees
}

// planGrant applies the change to a grant. If the site's token has lost changes, the change applies to the rights that
// the site has. It then decides only the parts that it names, and the other lost changes still wait for an adoption.
func (c rightsChange) planGrant(g fsm.Grant, byName bool, now time.Time) (step grantStep, err error) {
	lost, hasLost := c.lost[g.Token]
	step.before = g
	if hasLost {
		step.before = lost.merged
	}
	step.after, err = c.apply(step.before, byName)
	if err != nil {
		return step, err
	}
	step.next = step.after
	if hasLost {
		step.next = access.WithParts(g, step.after, c.namedParts())
		step.alsoWithdraws = slices.DeleteFunc(slices.Clone(c.remove), func(scope string) bool {
			return g.Allows(scope) || !lost.merged.Allows(scope)
		})
	}
	changesSite := !step.after.Equal(step.before)
	changesGrant := !step.next.Equal(g)
	switch {
	case len(step.next.Scopes) == 0:
		return step, message.Errorf("its token has changes that the network has lost; run %s, and then repeat this change", message.Run("sites adopt").Mention())
	case step.next.Check() != nil:
		return step, errors.New("it would have more than 100 rights; use the cluster '*' instead")
	case !changesSite:
		step.before = g
		step.after = step.next
	}
	step.isChange = changesSite || changesGrant
	step.next.Revision = g.Revision + 1
	step.next.Decisions = access.Decide(g, slices.Concat(c.namedParts(), access.DifferingParts(g, step.next)), lost.decidedAt(now))
	return step, nil
}

// namedParts returns the parts of a site's rights that the change names.
func (c rightsChange) namedParts() []string {
	parts := slices.Concat(c.add, c.remove, slices.Sorted(maps.Keys(access.SendOptionParts(c.SendOptions))))
	for cluster, options := range fsm.InboxOptions(c.Options).Edited(c.StopOptions, nil) {
		for _, option := range options {
			parts = append(parts, access.OptionPart(cluster, option))
		}
	}
	if c.Subdirectories != nil {
		parts = append(parts, access.PartSubdirectories)
	}
	if c.Renew {
		parts = append(parts, access.PartLifetime)
	}
	return parts
}

// apply returns the changed grant with the old revision, or why the change does not fit the site. byName is
// false if only a pattern has selected the site.
func (c rightsChange) apply(g fsm.Grant, byName bool) (fsm.Grant, error) {
	if g.IsForWorkers() {
		return g, message.Errorf("its workers start from the text of their invitation; create another with %s", message.Run("invite").With("--work").Mention())
	}
	g.Scopes = edited(g.Scopes, c.add, c.remove)
	if len(g.Scopes) == 0 {
		return g, message.Errorf("it would have no right left; to lock it out, run %s", message.Run("sites revoke", message.Site(g.Site)))
	}
	if i := slices.IndexFunc(c.remove, g.Allows); i >= 0 {
		return g, fmt.Errorf("it has %s through the cluster '*'; withdraw '*' and name the clusters that it keeps", c.remove[i])
	}
	var err error
	g.Options, err = c.optionsOf(g)
	if err != nil {
		return g, err
	}
	if c.Subdirectories != nil {
		g.Subdirectories = *c.Subdirectories
	}
	g.SendOptions, err = c.sendOptionsOf(g)
	if err != nil {
		return g, err
	}
	if c.Renew && g.HardLimit && !byName {
		return g, message.Errorf("its token has a chosen expiry; to lift that limit, run %s", message.Run("sites set", message.Site(g.Site)).With("--renew"))
	}
	if c.Renew {
		g.LifetimeMS = cmp.Or(c.lifetime.Truncate(time.Second).Milliseconds(), g.LifetimeMS, defaultLifetime.Milliseconds())
		g.ExpiresMS = 0
		g.HardLimit = false
	}
	return g, nil
}

// optionsOf returns the changed options of a grant that already has its new scopes. The options of a withdrawn
// inbox are kept, so that the inbox does not return without them.
func (c rightsChange) optionsOf(g fsm.Grant) (fsm.InboxOptions, error) {
	options := g.Options.Edited(c.Options, c.StopOptions)
	for _, cluster := range slices.Concat(options.Clusters(), fsm.InboxOptions(c.StopOptions).Clusters()) {
		switch added, stopped := c.Options[cluster], c.StopOptions[cluster]; {
		case g.Allows(keyring.ScopeCollect + cluster):
		case len(added) > 0:
			return nil, fmt.Errorf("it may not collect for %s, so it has no inbox to set %s for", cluster, added[0])
		case len(stopped) > 0 && !slices.Contains(c.StopCollect, cluster):
			return nil, fmt.Errorf("it may not collect for %s, so it has no inbox to turn %s off for; check the cluster's name", cluster, stopped[0])
		case len(options) > access.MaxScopes: // the capacity of a grant
			delete(options, cluster)
		}
	}
	if err := config.CheckInboxOptions(options); err != nil {
		return nil, fmt.Errorf("%w; turn the other option off in the same change, with no-worker, no-replace or no-processed", err)
	}
	return options, config.CheckTurnedOff(options, c.StopOptions)
}

// sendOptionsOf is like optionsOf for the outboxes.
func (c rightsChange) sendOptionsOf(g fsm.Grant) (fsm.SendOptions, error) {
	for _, cluster := range fsm.SendOptions(c.SendOptions).Clusters() {
		if !g.Allows(keyring.ScopeSend+cluster) && !slices.Contains(c.StopSend, cluster) {
			return nil, fmt.Errorf("it may not send to %s, so it has no outbox for these options; check the cluster's name", cluster)
		}
	}
	g.SendOptions = g.SendOptions.Edited(c.SendOptions)
	if g.SendOptions.Bytes() > fsm.MaxSendOptionBytes {
		g.SendOptions = g.ActiveSendOptions()
	}
	return g.SendOptions, config.CheckSendOptions(g.ActiveSendOptions(), g.Subdirectories)
}

// edited returns a copy of list with some elements added and others removed. It keeps the order, and drops duplicates.
func edited(list, add, remove []string) (out []string) {
	for _, s := range slices.Concat(list, add) {
		if !slices.Contains(out, s) && !slices.Contains(remove, s) {
			out = append(out, s)
		}
	}
	return out
}
