package fsm

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

// Grant is the network's record of what a site may do. All tokens of the site share one id, so the grant
// applies to each of them, and one revocation covers them all. Its slices and maps must not be modified.
type Grant struct {
	Token string `json:"token"`          // id of the site's tokens
	Site  string `json:"site,omitempty"` // the name in these tokens
	// Revision counts the changes. It is 0 while the grant equals the site's first token.
	Revision uint64   `json:"revision,omitempty"`
	Scopes   []string `json:"scopes"` // of the site's next token; 1 to 100
	// Withdrawn has the scopes that earlier tokens may list, and that no longer apply. It is sorted.
	// [GrantPut] computes it.
	Withdrawn      []string     `json:"withdrawn,omitempty"`
	Options        InboxOptions `json:"options,omitempty"`        // of the site's inboxes, including withdrawn ones
	Subdirectories bool         `json:"subdirectories,omitempty"` // the site's outboxes and inboxes include subdirectories

	// SendOptions has the settings of the site's outboxes, including withdrawn ones. It needs [LevelSendOptions].
	SendOptions SendOptions `json:"send_options,omitempty"`

	// Approvals has the devices that may move to a new network key. Only [ApprovalPut] changes it.
	Approvals []Approval `json:"approvals,omitempty"`

	// Device is the node that may use the token. Only [DevicePut] changes it. Workers share their token, and have none.
	Device Device `json:"device,omitzero"`

	// Decisions is empty until the rights are changed at [LevelDecisions].
	Decisions Decisions `json:"decisions,omitempty"`

	// HardLimit is set if an operator has chosen ExpiresMS.
	HardLimit bool `json:"hard_limit,omitempty"`

	// Exactly one of the following fields is set.

	LifetimeMS int64 `json:"lifetime_ms,omitempty"` // of each token of a site that renews its tokens
	ExpiresMS  int64 `json:"expires_ms,omitempty"`  // the hard limit of a site that does not
}

// GrantPut creates or changes grants, all or none. It also removes the collectors that the changed tokens
// have registered and may no longer run, so that no further files are queued for them.
//
// The revision of a changed grant must be its current revision plus one, and that of a new grant 0 or 1.
// Otherwise another change came first, and the error is ErrTaken. ErrNotFound means that a token has no
// record or was revoked. The command needs [LevelGrants], or the level of a grant's decisions or send options.
type GrantPut struct {
	Grants []Grant `json:"grants"` // sorted by token id
}

func (GrantPut) kind() Kind { return KindGrantPut }

// maxWithdrawn keeps a grant far below the size limit of a snapshot's record.
const maxWithdrawn = 1000

// Renews reports whether the site gets a new token before its token expires.
func (g Grant) Renews() bool { return g.LifetimeMS > 0 }

// Allows reports whether the grant has a scope, either exactly or through the cluster wildcard *.
func (g Grant) Allows(scope string) bool {
	kind, _, hasCluster := strings.Cut(scope, ":")
	return slices.Contains(g.Scopes, scope) || (hasCluster && slices.Contains(g.Scopes, kind+":*"))
}

// ActiveOptions returns the options of the inboxes that the grant allows. The options of a withdrawn inbox apply
// again when its right returns.
func (g Grant) ActiveOptions() InboxOptions {
	withdrawn := InboxOptions{}
	for cluster, options := range g.Options {
		if !g.Allows("collect:" + cluster) {
			withdrawn[cluster] = options
		}
	}
	if len(withdrawn) == 0 {
		return g.Options
	}
	return g.Options.Edited(nil, withdrawn)
}

// Equal reports whether two grants are the same in all fields.
func (g Grant) Equal(h Grant) bool {
	sameVersion := g.Token == h.Token && g.Site == h.Site && g.Revision == h.Revision
	sameScopes := slices.Equal(g.Scopes, h.Scopes) && slices.Equal(g.Withdrawn, h.Withdrawn)
	sameOptions := g.Options.Equal(h.Options) && g.SendOptions.Equal(h.SendOptions) &&
		g.Subdirectories == h.Subdirectories
	sameExpiry := g.LifetimeMS == h.LifetimeMS && g.ExpiresMS == h.ExpiresMS && g.HardLimit == h.HardLimit
	sameRights := sameScopes && sameOptions && sameExpiry
	sameDevices := g.Device == h.Device && slices.Equal(g.Approvals, h.Approvals)
	return sameVersion && sameRights && sameDevices && maps.Equal(g.Decisions, h.Decisions)
}

// Grant finds the grant of a token, in logarithmic time.
func (t Table) Grant(token string) (Grant, bool) { return findGrant(t.Grants, token) }

// IsRevoked reports whether the table lists a token as revoked, in logarithmic time.
func (t Table) IsRevoked(token string) bool {
	_, found := slices.BinarySearch(t.Revoked, token)
	return found
}

func findGrant(grants []Grant, token string) (Grant, bool) {
	if i, found := slices.BinarySearchFunc(grants, token, grantByToken); found {
		return grants[i], true
	}
	return Grant{}, false
}

func grantByToken(g Grant, token string) int { return cmp.Compare(g.Token, token) }

// CheckGrants validates the grants of a table from a file or another node. A site's table has only some
// fields of each grant.
func CheckGrants(grants []Grant) error {
	for i, g := range grants {
		if err := CheckIdent(g.Token); err != nil {
			return fail(ErrInvalid, "token of a grant %v", err)
		}
		if i > 0 && grants[i-1].Token >= g.Token {
			return fail(ErrInvalid, "grant %s is out of order after %s", g.Token, grants[i-1].Token)
		}
	}
	return nil
}

// Check validates a complete grant.
func (g Grant) Check() error {
	if err := (Token{ID: g.Token, Scopes: g.Scopes}).check(); err != nil {
		return err
	}
	if len(g.Options) > maxScopes || len(g.Withdrawn) > maxWithdrawn {
		return fail(ErrInvalid, "grant %s has too many clusters", g.Token)
	}
	if err := CheckIdent(g.Site); err != nil {
		return fail(ErrInvalid, "name in grant %s %v", g.Token, err)
	}
	if err := g.Options.check(g.Token); err != nil {
		return err
	}
	if slices.Contains(g.Scopes, "admin") {
		return fail(ErrInvalid, "grant %s has the scope admin", g.Token)
	}
	if g.LifetimeMS < 0 || g.ExpiresMS < 0 || g.Renews() == (g.ExpiresMS > 0) {
		return fail(ErrInvalid, "grant %s needs either a lifetime or an expiry", g.Token)
	}
	if g.Device != (Device{}) {
		if err := g.Device.check(g.Token); err != nil {
			return err
		}
	}
	return cmp.Or(checkApprovals(g.Token, g.Approvals), g.Decisions.check(g.Token), g.SendOptions.check(g.Token))
}

// level returns the feature level that a grant needs.
func (g Grant) level() int {
	switch {
	case g.Device != Device{}:
		return LevelDevices
	case len(g.SendOptions) > 0:
		return LevelSendOptions
	case len(g.Decisions) > 0:
		return LevelDecisions
	case len(g.Approvals) > 0:
		return LevelApprovals
	}
	return LevelGrants
}

func (s *state) grantPut(index uint64, at time.Time, b GrantPut) (Result, error) {
	if err := CheckGrants(b.Grants); err != nil || len(b.Grants) == 0 {
		return Result{}, err
	}
	grants := slices.Clone(s.grants)
	tokens := slices.Clone(s.tokens)
	for _, g := range b.Grants {
		t, recorded := slices.BinarySearchFunc(tokens, g.Token, tokenByID)
		if !recorded || tokens[t].Revoked {
			return Result{}, fail(ErrNotFound, "token %s has no record or was revoked", g.Token)
		}
		i, exists := slices.BinarySearchFunc(grants, g.Token, grantByToken)
		isNextRevision := g.Revision <= 1
		if exists {
			isNextRevision = g.Revision == grants[i].Revision+1
		}
		if !isNextRevision {
			return Result{}, fail(ErrTaken, "the rights of site %.100q were changed at the same time", g.Site)
		}
		if !exists {
			grants = slices.Insert(grants, i, Grant{Scopes: tokens[t].Scopes})
		}
		old := grants[i]
		g.Approvals = old.Approvals
		g.Device = old.Device
		g.Withdrawn = slices.Compact(slices.Sorted(slices.Values(slices.DeleteFunc(slices.Concat(old.Withdrawn, old.Scopes), g.Allows))))
		if err := g.Check(); err != nil {
			return Result{}, err
		}
		tokens[t].ExpiresMS = max(old.lastExpiry(tokens[t], at), g.ExpiresMS)
		grants[i] = g
	}
	s.grants = grants
	s.tokens = tokens
	s.tableIndex = index
	for _, c := range s.collectorsWithoutRight(b.Grants) {
		s.deleteCollector(index, c)
	}
	return Result{Changed: true}, nil
}

// lastExpiry returns when the last token expires that members may have issued until the given time. Renewals
// are not in the log, so a token's record catches up with them only when its grant changes or ends.
func (g Grant) lastExpiry(t Token, at time.Time) int64 {
	if !g.Renews() {
		return t.ExpiresMS
	}
	return max(t.ExpiresMS, at.UnixMilli()+g.LifetimeMS)
}

// WithGrant returns a token's record with the current scopes of its grant, and with the latest expiry that
// any of its renewals can have at the given time.
func (t Table) WithGrant(record Token, at time.Time) Token {
	if g, found := t.Grant(record.ID); found {
		record.Scopes = g.Scopes
		if !record.Revoked {
			record.ExpiresMS = g.lastExpiry(record, at)
		}
	}
	return record
}

// collectorsWithoutRight returns the collectors whose token is among the grants and may not run them.
func (s *state) collectorsWithoutRight(grants []Grant) (found []Collector) {
	for name, cluster := range s.clusters {
		for _, c := range cluster.Collectors {
			if g, changed := findGrant(grants, c.Token); changed && !g.Allows("collect:"+string(name)) {
				found = append(found, c)
			}
		}
	}
	SortCollectors(found)
	return found
}

// isRenewing reports whether members still issue tokens with the id of t.
func (s *state) isRenewing(t Token) bool {
	g, _ := findGrant(s.grants, t.ID)
	return g.Renews() && !t.Revoked
}

// dropUnrecordedGrants drops the grants whose tokens no longer have a record.
func (s *state) dropUnrecordedGrants(index uint64) {
	isUnrecorded := func(g Grant) bool { return !View{Tokens: s.tokens}.HasToken(g.Token) }
	if slices.ContainsFunc(s.grants, isUnrecorded) {
		s.grants = slices.DeleteFunc(slices.Clone(s.grants), isUnrecorded)
		s.tableIndex = index
	}
}

// keepGrants merges grants into a snapshot's grants. The higher revision wins, so that restoring a snapshot
// does not restore a withdrawn right.
func (s *state) keepGrants(grants []Grant) {
	for _, g := range grants {
		if i, found := slices.BinarySearchFunc(s.grants, g.Token, grantByToken); !found {
			s.grants = slices.Insert(s.grants, i, g)
		} else if g.Revision >= s.grants[i].Revision {
			s.grants[i] = g
		}
	}
}

// Decisions says when an operator last decided each part of a site's rights. A restore can repeat a revision with
// other rights, so the revision alone does not show whether a grant or a token is newer.
//
// The map is indexed by the name of a part, such as a scope, an option of an inbox or the lifetime of the token. The
// table only stores these names. Package access defines their meaning.
type Decisions map[string]Decision

// Decision identifies a change of a grant.
type Decision struct {
	Revision uint64 `json:"revision,omitempty"` // of the grant after the change
	AtS      int64  `json:"at_s,omitempty"`     // seconds since 1970; 0 if the time is unknown
}

// The limits of [Decisions]. They keep a grant far below the size limit of a snapshot's record.
const (
	MaxDecisions = 500
	maxPartBytes = 256
)

// check validates the decisions in the grant of a token.
func (d Decisions) check(token string) error {
	isMalformed := func(part string) bool { return part == "" || len(part) > maxPartBytes }
	if len(d) > MaxDecisions || slices.ContainsFunc(slices.Collect(maps.Keys(d)), isMalformed) {
		return fail(ErrInvalid, "grant %s has too many decisions, or a malformed one", token)
	}
	return nil
}

// ScopeWork marks a token that any number of short-lived workers share. It permits nothing by itself.
const ScopeWork = "work"

// workerSuffixBytes is how much of its node id a worker has in its name.
const workerSuffixBytes = 8

// MaxWorkInvitationBytes limits the name in a token with [ScopeWork], so that the workers' names are valid.
const MaxWorkInvitationBytes = 90

// WorkerName returns the name of a node whose token has [ScopeWork]. The node id derives from the node's key pair, so
// a worker cannot choose its name.
func WorkerName(invitation, node string) string {
	return invitation + "-" + node[:min(len(node), workerSuffixBytes)]
}

// IsForWorkers reports whether the grant has [ScopeWork].
func (g Grant) IsForWorkers() bool { return slices.Contains(g.Scopes, ScopeWork) }

// NameOf returns the name of a node that uses the grant's token.
func (g Grant) NameOf(node string) string {
	if g.IsForWorkers() {
		return WorkerName(g.Site, node)
	}
	return g.Site
}

// InvitesWorkers reports whether an invitation that is not revoked lets workers take the jobs of a cluster.
func (t Table) InvitesWorkers(cluster ClusterName) bool {
	return t.Clusters[cluster].InvitesWorkers || slices.ContainsFunc(t.Grants, func(g Grant) bool {
		return g.IsForWorkers() && g.Allows("collect:"+string(cluster)) && !t.IsRevoked(g.Token)
	})
}
