package expect

import (
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestPatternSkipsASiteThatMayNotSend(t *testing.T) {
	rule := nightly
	rule.From = []string{"shop-*", "depot"}
	simulate(t, rule, "07-01 12:00", func(n *fakeNetwork) {
		n.table.Grants = []fsm.Grant{
			{Token: "token-depot", Scopes: []string{"collect:prices"}},
			{Token: "token-shop-1", Scopes: []string{"send:*"}},
			{Token: "token-shop-2", Scopes: []string{"collect:prices"}, Withdrawn: []string{"send:sales"}},
		}
		n.want("07-02 07:00", "missing depot shop-1")
	})
}

func TestNameThatNoNodeHasIsReported(t *testing.T) {
	rule := nightly
	rule.From = []string{"shop-1", "n1", "deopt", "van-*"}
	simulate(t, rule, "07-01 12:00", func(n *fakeNetwork) {
		n.deliver("07-01 23:00", "shop-1", "n1")
		n.wantCondition(n.want("07-02 07:00", "unknown"), httpapi.StatusWaiting, "no site or member is named deopt, so")
	})
}

func TestReasonNamesAClusterThatNoSiteMaySendTo(t *testing.T) {
	for cluster, want := range map[string]string{"sale": "cluster sale has no inbox", "sales": "no site that matches shop-* may send to cluster sales"} {
		rule := nightly
		rule.Cluster, rule.From = cluster, []string{"shop-*"}
		simulate(t, rule, "07-01 12:00", func(n *fakeNetwork) {
			for _, site := range n.sites {
				n.table.Grants = append(n.table.Grants, fsm.Grant{Token: site.Token, Scopes: []string{"send:alarms"}})
			}
			slices.SortFunc(n.table.Grants, func(a, b fsm.Grant) int { return strings.Compare(a.Token, b.Token) })
			n.wantCondition(n.want("07-02 07:00", "unknown"), httpapi.StatusWaiting, want)
		})
	}
}
