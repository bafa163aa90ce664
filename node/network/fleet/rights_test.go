package fleet

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network/release"
)

// planRights plans a change for a fleet with one site of each kind, and summarizes the result for each site.
func planRights(req httpapi.SiteChange) (string, error) {
	now := time.Now()
	scopes, year := []string{"send:sales", "collect:prices"}, defaultLifetime.Milliseconds()
	table := fsm.Table{Grants: []fsm.Grant{
		{Token: "1", Site: "shop-1", Scopes: scopes, Options: map[string][]string{"prices": {"replace"}}, LifetimeMS: year},
		{Token: "2", Site: "shop-2", Scopes: scopes, HardLimit: true, ExpiresMS: now.Add(time.Hour).UnixMilli()},
		{Token: "3", Site: "stolen", Scopes: scopes, LifetimeMS: year},
		{Token: "4", Site: "invited", Scopes: []string{"send:*"}, LifetimeMS: year},
	}}
	records := []httpapi.Token{
		{ID: "3", Revoked: true}, {ID: "5", Scopes: scopes, Made: now, Expires: now.Add(defaultLifetime)},
		{ID: "6", Scopes: scopes, Made: now, Expires: now.Add(time.Hour)}, {ID: "7", Scopes: scopes},
	}
	sites := []httpapi.Site{{Name: "unnamed", NodeID: "n7", Token: "7"}}
	for token, name := range map[string]string{"1": "shop-1", "2": "shop-2", "3": "stolen", "5": "old-1", "6": "old-2"} {
		sites = append(sites, httpapi.Site{Name: name, NodeID: "n" + token, Token: token, Verified: true, Windows: name == "old-2"})
		if name == "shop-2" {
			sites[len(sites)-1].Version = release.Oldest
		}
	}
	change, err := parseRightsChange(req)
	if err != nil {
		return "", err
	}
	done, grants, err := change.plan(rightsHolders(sites, table, records), table, now)
	lines := []string{fmt.Sprint(len(grants), " changed")}
	for _, s := range done.Sites {
		line := fmt.Sprint(s.After.Send, s.After.Collect, s.After.Options, s.After.Renews)
		if s.Skipped != "" {
			line, _, _ = strings.Cut(s.Skipped, ";")
		}
		lines = append(lines, s.Name+": "+line)
	}
	return strings.Join(lines, "; "), err
}

func TestChangeOfRights(t *testing.T) {
	t.Parallel()
	list := strings.Fields
	for want, req := range map[string]httpapi.SiteChange{
		"2 changed; shop-1: [alarms sales] [prices] map[prices:[replace]] true; shop-2: [alarms sales] [prices] map[] false": {Sites: list("SHOP-*"), Send: list("alarms")},
		"0 changed; shop-1: [sales] [prices] map[prices:[replace]] true":                                                     {Sites: list("n1 shop-1"), Send: list("sales"), Renew: true},
		"1 changed; shop-1: [sales] [] map[] true":                                                                           {Sites: list("shop-1"), StopCollect: list("prices")},
		"1 changed; invited: [*] [menus] map[menus:[replace]] true":                                                          {Sites: list("invited"), Collect: list("menus"), Options: map[string][]string{"menus": {"replace"}}},
		"1 changed; old-1: [sales] [prices] map[] true; old-2: its token has a chosen expiry":                                {Sites: list("old-*"), Renew: true},
		"0 changed; shop-2: its token has a chosen expiry":                                                                   {Sites: list("shop-[2]"), Renew: true},
		"1 changed; shop-2: [sales] [prices] map[] true":                                                                     {Sites: list("shop-2 shop-[2]"), Renew: true},
		"0 changed; stolen: it is revoked; unnamed: it has no token in its own name":                                         {Sites: list("stolen unnamed"), Renew: true},
		"0 changed; old-2: an ordered outbox is not supported on Windows":                                                    {Sites: list("old-2"), SendOptions: fsm.SendOptions{"sales": {"ordered": "true"}}},
		"0 changed; old-2: an inbox with the option processed is not supported on Windows":                                   {Sites: list("old-2"), Options: fsm.InboxOptions{"prices": list("processed")}},
		"0 changed; shop-2: version 0.12.0 lacks the option keep":                                                            {Sites: list("shop-2"), SendOptions: fsm.SendOptions{"sales": {"keep": "7d"}}},
		"0 changed; shop-1: it would have no right left":                                                                     {Sites: list("shop-1"), StopSend: list("sales"), StopCollect: list("prices")},
		"0 changed; invited: it has send:sales through the cluster '*'":                                                      {Sites: list("invited"), StopSend: list("sales")},
		"0 changed; shop-2: it may not collect for menus, so it has no inbox to set replace for":                             {Sites: list("shop-2"), Options: map[string][]string{"menus": {"replace"}}},
		"1 changed; shop-1: [sales] [prices] map[prices:[by-sender processed]] true": {
			Sites: list("shop-1"), Options: fsm.InboxOptions{"prices": list("processed by-sender")}, StopOptions: fsm.InboxOptions{"prices": list("replace")},
		},
		"1 changed; shop-1: the inbox for prices cannot have both processed and replace, because a file that is replaced before it is read would count as processed; " +
			"shop-2: [sales] [prices] map[prices:[processed]] false": {Sites: list("shop-*"), Options: fsm.InboxOptions{"prices": list("processed")}},
	} {
		if got, err := planRights(req); got != want || err != nil {
			t.Errorf("got  %s, %v\nwant %s", got, err, want)
		}
	}
	if _, err := planRights(httpapi.SiteChange{Sites: list("shop-* depot-*"), Renew: true}); !errors.Is(err, httpapi.ErrNotFound) {
		t.Errorf("a pattern without a match: %v", err)
	}
	for _, req := range []httpapi.SiteChange{
		{Sites: list("*"), Options: fsm.InboxOptions{"a": list("processed replace")}}, {Sites: list("*"), StopOptions: fsm.InboxOptions{"a": list("typo")}},
		{Renew: true}, {Sites: list("*")}, {Sites: list("shop-["), Renew: true}, {Sites: list("*"), Send: list("../a")},
		{Sites: list("*"), Send: list("a"), StopSend: list("a")}, {Sites: list("*"), Options: map[string][]string{"a": {"replace"}}, StopOptions: map[string][]string{"a": {"replace"}}},
		{Sites: list("*"), Options: map[string][]string{"*": {"replace"}}}, {Sites: list("*"), Lifetime: "1h"}, {Sites: list("*"), Renew: true, Lifetime: "1s"},
	} {
		if _, err := planRights(req); !errors.Is(err, httpapi.ErrInvalid) {
			t.Errorf("%+v: %v", req, err)
		}
	}
}

func TestSiteWithoutAReportIsPending(t *testing.T) {
	t.Parallel()
	around := Surroundings{Table: fsm.Table{Grants: []fsm.Grant{{Token: "1", Revision: 1, ExpiresMS: 1}}}}
	for managed, note := range map[string]string{"": httpapi.NoteNoReport, httpapi.ManagedToken: "not caught up"} {
		e := entry{SiteRecord: httpapi.SiteRecord{Token: "1", TokenExpires: time.UnixMilli(1)}}
		if managed != "" {
			e.Report = &httpapi.StoredReport{SiteReport: httpapi.SiteReport{Managed: managed}}
		}
		site := httpapi.Site{Token: "1", Managed: managed, Rights: e.rights(around)}
		word, got := site.RightsState()
		if site.Rights.State != httpapi.RightsPending || word != httpapi.RightsPending || !strings.HasPrefix(got, note) {
			t.Errorf("managed %q: state %s, shown as %s with the note %q", managed, site.Rights.State, word, got)
		}
	}
}
