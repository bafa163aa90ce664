package fleet

import (
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// keyChange is a member that has an old and a new network key.
type keyChange struct {
	*Book
	old, next keyring.Key
	table     fsm.Table
	tokens    []httpapi.Token
}

func newKeyChange(tokens ...string) *keyChange {
	k := &keyChange{Book: newBook(), old: keyring.NewKey(time.Unix(1, 0)), next: keyring.NewKey(time.Unix(2, 0))}
	for _, id := range tokens {
		k.tokens = append(k.tokens, httpapi.Token{ID: id, Scopes: []string{"send:a"}, Expires: time.Now().Add(defaultLifetime)})
	}
	return k
}

// poll records a poll with a token of the old network key.
func (k *keyChange) poll(node, site, token string, changes ...func(*httpapi.SiteContact)) {
	c := contactOf(node, node, site)
	c.Caller.Token, c.Caller.Key, c.Report.StoredKey = token, k.old.String(), k.old.String()
	for _, change := range changes {
		change(&c)
	}
	k.RecordContact(c)
}

func (k *keyChange) usage() keyUsage {
	return newKeyUsage(keyring.NewRing(k.old, k.next), k.table, k.List(Surroundings{Table: k.table}), k.listed(time.Now()), k.tokens)
}

// mustCarry applies a request, and checks which node ids the table approves afterwards.
func (k *keyChange) mustCarry(t *testing.T, req httpapi.KeyCarry, want ...string) httpapi.KeyCarried {
	t.Helper()
	plan, err := k.usage().planCarry(req)
	k.table.Grants = append(k.table.Grants, plan.newGrants...)
	var got []string
	for i := range k.table.Grants {
		g := &k.table.Grants[i]
		if j := slices.IndexFunc(plan.approvals, func(a fsm.GrantApprovals) bool { return a.Token == g.Token }); j >= 0 {
			g.Approvals = plan.approvals[j].Approvals
		}
		for _, a := range g.Approvals {
			got = append(got, a.Node)
		}
	}
	if err != nil || !slices.Equal(got, want) {
		t.Fatalf("%+v approves %q, want %q: %v", req, got, want, err)
	}
	return plan.result
}

func wantStates(t *testing.T, sites []httpapi.DependentSite, want map[string]string) {
	t.Helper()
	got := map[string]string{}
	for _, s := range sites {
		got[s.NodeID] = s.State
	}
	if !maps.Equal(got, want) {
		t.Errorf("the states are %v, want %v", got, want)
	}
}

func TestThreatOnlyDevicesRecordedBeforeTheTheftAreApproved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newKeyChange("t1", "t2", "t3", "t4", "t5", "t6")
		k.table.Revoked = []string{"t2", "t5"}
		k.poll("real", "shop-1", "t1")
		k.poll("replaced", "shop-2", "t2")
		k.poll("successor", "shop-2", "t3")
		k.poll("by-hand", "", "t4")
		k.poll("revoked", "shop-5", "t5")
		k.poll("expired", "shop-6", "t6", func(c *httpapi.SiteContact) { c.Caller.Expires = time.Now() })
		early := time.Now()
		time.Sleep(time.Hour)
		theft := time.Now()
		k.poll("real", "shop-1", "t1")
		k.poll("copy", "shop-1", "t1")
		k.poll("replaced", "shop-2", "t3")
		k.poll("invented", "shop-9", "t9")
		k.Merge([]httpapi.SiteRecord{{
			NodeID: "backdated", Token: "t1", TokenName: "shop-1", Contact: early, FirstSeen: early, TokenClaim: httpapi.SiteClaim{Name: "shop-1", Since: early},
		}})

		path, saved := filepath.Join(t.TempDir(), "sites.json"), k.Book
		k.Book = newBook()
		if err := errors.Join(saved.Save(path, "net"), k.Load(path, "net")); err != nil {
			t.Fatal(err)
		}
		wantStates(t, k.mustCarry(t, httpapi.KeyCarry{Before: theft}, "real", "successor").Rejected, map[string]string{
			"copy": "recent", "replaced": "recent", "backdated": "recent", "invented": "unrecorded", "by-hand": "unnamed",
		})
		k.mustCarry(t, httpapi.KeyCarry{Before: early, Sites: []string{"real"}}, "successor")
	})
}

func TestOperatorChoosesBetweenDevicesWithOneName(t *testing.T) {
	k, before := newKeyChange("t"), time.Now().Add(time.Hour)
	k.poll("a", "shop", "t")
	k.poll("b", "shop", "t")
	wantStates(t, k.mustCarry(t, httpapi.KeyCarry{Before: before}).Rejected, map[string]string{"a": "ambiguous", "b": "ambiguous"})
	k.mustCarry(t, httpapi.KeyCarry{Before: before, Sites: []string{"shop"}})
	k.mustCarry(t, httpapi.KeyCarry{Before: before, Sites: []string{"a"}}, "a")
	k.mustCarry(t, httpapi.KeyCarry{Before: before}, "a")
}

func TestSiteDependsOnTheOldKeyUntilItHasStoredItsNewToken(t *testing.T) {
	k := newKeyChange("t1", "t2", "t3", "script")
	k.poll("done", "shop-1", "t1", func(c *httpapi.SiteContact) { c.Caller.Key, c.Report.StoredKey = k.next.String(), k.next.String() })
	k.poll("full-disk", "shop-2", "t2", func(c *httpapi.SiteContact) { c.Caller.Key = k.next.String() })
	k.poll("unreported", "shop-3", "t3", func(c *httpapi.SiteContact) { c.Caller.Key, c.Report.StoredKey = "", "" })
	u := k.usage()
	for _, got := range []httpapi.KeyDependents{u.dependents(u.isOld), u.lockedOutBy(keyring.NewRing(k.next))} {
		if wantStates(t, got.Sites, map[string]string{"full-disk": "unsaved", "unreported": "unapproved"}); len(got.Tokens) != 1 || got.Tokens[0].ID != "script" {
			t.Errorf("the tokens are %+v", got.Tokens)
		}
	}
	wantStates(t, u.lockedOutBy(keyring.NewRing(k.old)).Sites, map[string]string{"done": "current"})
}

func TestInvitationForWorkersIsListedOnceInPlaceOfItsWorkers(t *testing.T) {
	k := newKeyChange("t1")
	k.table.Grants = []fsm.Grant{{Token: "t1", Site: "farm", Scopes: []string{"collect:videos", fsm.ScopeWork}, ExpiresMS: 1}}
	asWorker := func(c *httpapi.SiteContact) { c.Caller.WorkerOf = "farm" }
	k.poll("a", "farm-a", "t1", asWorker)
	k.poll("b", "farm-b", "t1", asWorker)
	k.poll("forged", "farm-forged", "t2", asWorker)
	got := k.usage().dependents(func(string) bool { return true })
	wantStates(t, got.Sites, map[string]string{"forged": "unrecorded"})
	if len(got.Tokens) != 1 || got.Tokens[0].ID != "t1" {
		t.Errorf("the tokens are %+v", got.Tokens)
	}
}
