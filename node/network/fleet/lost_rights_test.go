package fleet

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestOnlyTheNewestValidTokenProvesLostRights(t *testing.T) {
	t.Parallel()
	grant := func(token string, revision uint64, scopes ...string) fsm.Grant {
		return fsm.Grant{Token: token, Site: "shop", Revision: revision, Scopes: scopes, ExpiresMS: 1}
	}
	record := func(g fsm.Grant) httpapi.SiteRecord {
		return httpapi.SiteRecord{Token: g.Token, TokenName: g.Site, TokenRevision: g.Revision, TokenRights: &httpapi.TokenRights{Grant: g, Made: time.Now()}}
	}
	table := fsm.Table{Grants: []fsm.Grant{grant("copied", 0, "send:a"), grant("revoked", 0, "send:a")}, Revoked: []string{"revoked"}}
	found := findLostRights([]httpapi.SiteRecord{
		record(grant("copied", 2, "send:a", "send:c")), record(grant("copied", 1, "send:a", "send:b")),
		record(grant("revoked", 1, "send:b")), record(grant("unrecorded", 1, "send:b")), record(grant("older", 1, "send:a", "send:d")),
	}, table, []fsm.Token{{ID: "older", Scopes: []string{"send:a"}, ExpiresMS: 1}})
	if len(found) != 2 || !slices.Equal(found["copied"].parts, []string{"send:c"}) || !slices.Equal(found["older"].parts, []string{"send:d"}) {
		t.Errorf("found %+v", found)
	}
}

func TestLostRightsSayWhichSideHasARight(t *testing.T) {
	t.Parallel()
	l := lostRights{grant: fsm.Grant{Scopes: []string{"send:a", "send:b"}}, merged: fsm.Grant{Scopes: []string{"send:a", "send:c"}}, parts: []string{"send:b", "send:c"}}
	if got := l.condition().Reason; !strings.HasSuffix(got, "only the token has send:c, and only the network has send:b") {
		t.Error(got)
	}
}
