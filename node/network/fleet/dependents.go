package fleet

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// keyUsage says which network key each device and token needs. It omits revoked and expired tokens, their devices,
// and devices that have ended.
type keyUsage struct {
	ring    *keyring.Ring
	table   fsm.Table
	devices []keyedDevice            // sorted by name
	tokens  []httpapi.DependentToken // those that no listed device uses, and the invitations for workers
}

// keyedDevice is a device in a keyUsage.
type keyedDevice struct {
	httpapi.DependentSite
	grant fsm.Grant // implied by the token's record if the table has none; zero if the device cannot be approved
}

func (t *Tracker) keyUsage(ring *keyring.Ring, tokens []httpapi.Token) keyUsage {
	table, _ := t.cfg.Table()
	return newKeyUsage(ring, table, t.List(), t.book.listed(time.Now()), tokens)
}

func newKeyUsage(ring *keyring.Ring, table fsm.Table, sites []httpapi.Site, entries []entry, tokens []httpapi.Token) keyUsage {
	u := keyUsage{ring: ring, table: table}
	now := time.Now()
	byNode := map[string]entry{}
	records := map[string]httpapi.Token{}
	inUse := map[string]bool{}
	for _, e := range entries {
		byNode[e.NodeID] = e
	}
	for _, t := range tokens {
		records[t.ID] = t
	}
	for _, s := range sites {
		if byNode[s.NodeID].hasEnded() {
			continue
		}
		if grant, _ := table.Grant(s.Token); grant.IsForWorkers() && grant.Site == s.WorkerOf {
			continue // each new worker starts from the invitation, so only a new invitation helps
		}
		inUse[s.Token] = true
		hasExpired := s.TokenExpires != nil && now.After(*s.TokenExpires)
		if s.Token == "" || s.Revoked || hasExpired {
			continue
		}
		e, recorded := byNode[s.NodeID]
		if !recorded { // only the table lists the device
			grant, _ := table.Grant(s.Token)
			e.Token = s.Token
			e.TokenName = grant.Site
		}
		u.devices = append(u.devices, u.classify(s, e, records[e.Token]))
	}
	for _, t := range tokens {
		if !inUse[t.ID] && !t.Revoked && now.Before(t.Expires) {
			u.tokens = append(u.tokens, httpapi.DependentToken{ID: t.ID, Scopes: t.Scopes, Site: t.Site, Key: ring.IssuerOf(t.ID)})
		}
	}
	return u
}

// classify returns the state of a device. record is zero if the network has no record of its token.
func (u keyUsage) classify(s httpapi.Site, e entry, record httpapi.Token) keyedDevice {
	stored := ""
	if e.Report != nil {
		stored = e.Report.StoredKey
	}
	d := keyedDevice{DependentSite: httpapi.DependentSite{
		Name:     s.Name,
		NodeID:   s.NodeID,
		Address:  s.Address,
		Silent:   s.Silent,
		Recorded: e.binding.Since,
		Key:      cmp.Or(e.TokenKey, stored, u.ring.IssuerOf(e.Token)),
	}}
	grant, granted := u.table.Grant(e.Token)
	if !granted && record.ID != "" {
		grant = impliedGrant(e.TokenName, record)
	}
	if grant.Site == e.TokenName && grant.Check() == nil {
		d.grant = grant
	}
	switch isCurrent := !u.isOld(d.Key); {
	case isCurrent && stored != "" && u.isOld(stored):
		d.Key = stored
		d.State = httpapi.CarryUnsaved
	case isCurrent:
		d.State = httpapi.CarryCurrent
	case d.Key != "" && !u.ring.Has(d.Key):
		d.State = httpapi.CarryLockedOut
	case e.TokenName == "":
		d.State = httpapi.CarryUnnamed
	case d.grant.Token == "":
		d.State = httpapi.CarryUnrecorded
	case access.IsApproved(u.ring, grant, s.NodeID):
		d.State = httpapi.CarryApproved
	default:
		d.State = httpapi.CarryUnapproved
	}
	return d
}

// isOld reports whether a network key is not the newest. An unknown one ("") counts as old while the ring has several.
func (u keyUsage) isOld(key string) bool {
	return key != u.ring.Newest().String() && (key != "" || len(u.ring.IDs()) > 1)
}

// dependents returns the devices and tokens whose network key matches.
func (u keyUsage) dependents(matches func(key string) bool) (out httpapi.KeyDependents) {
	for _, d := range u.devices {
		if matches(d.Key) {
			out.Sites = append(out.Sites, d.DependentSite)
		}
	}
	for _, t := range u.tokens {
		if matches(t.Key) {
			out.Tokens = append(out.Tokens, t)
		}
	}
	return out
}

// lockedOutBy returns the devices and tokens that work with the present network keys, but not with those of next.
func (u keyUsage) lockedOutBy(next *keyring.Ring) httpapi.KeyDependents {
	ids := u.ring.IDs()
	oldest := ids[len(ids)-1].String()
	return u.dependents(func(key string) bool {
		key = cmp.Or(key, oldest)
		return u.ring.Has(key) && !next.Has(key)
	})
}

func (a Admin) serveDependents(w http.ResponseWriter, r *admin.Request) error {
	ring, err := a.Tokens.Ring()
	if err != nil {
		return err
	}
	tokens, err := a.Records.KnownTokens(r.Context())
	usage := a.Sites.keyUsage(ring, tokens)
	out := usage.dependents(usage.isOld)
	if err != nil && len(ring.IDs()) > 1 {
		out.TokensError = err.Error()
	}
	return admin.WriteLarge(w, r, out)
}

// LockedOutBy returns the sites and tokens that this member would reject with other network keys, or nil if there are
// none. It also works without a leader.
func (a Admin) LockedOutBy(ctx context.Context, next *keyring.Ring) *httpapi.KeyDependents {
	ring, err := a.Tokens.Ring()
	if err != nil || len(ring.Without(next)) == 0 {
		return nil
	}
	tokens, err := a.Records.KnownTokens(ctx)
	out := a.Sites.keyUsage(ring, tokens).lockedOutBy(next)
	if err != nil {
		out.TokensError = err.Error()
	} else if len(out.Sites)+len(out.Tokens) == 0 {
		return nil
	}
	return &out
}
