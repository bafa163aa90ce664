package sending

import (
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func TestQueueConditionNamesTheOwnToken(t *testing.T) {
	t.Parallel()
	const scope, replace, unchanged = "token new --send c`", "network.token_file", "check the path"
	other, revoked := ownToken{maySend: func(cluster string) bool { return cluster == "other" }}, ownToken{rejection: "the token was revoked"}
	for name, c := range map[string]struct {
		token  ownToken
		state  delivery.State
		code   string
		status spool.Status
		remedy string
	}{
		"hidden cluster":             {other, delivery.StateGone, "", spool.StatusStuck, scope},
		"collector requires a scope": {other, delivery.StateBackoff, "forbidden", spool.StatusStuck, scope},
		"revoked":                    {revoked, delivery.StateBackoff, "no-token", spool.StatusStuck, replace},
		"revoked, handshake fails":   {revoked, delivery.StateBackoff, "unreachable", spool.StatusStuck, replace},
		"paused":                     {revoked, delivery.StatePaused, "no-token", spool.StatusWaiting, unchanged},
		"valid token":                {ownToken{}, delivery.StateBackoff, "unreachable", spool.StatusWaiting, unchanged},
	} {
		got := c.token.explainQueue(delivery.QueueStatus{
			Cluster: "c", Collector: "c1", State: c.state, Code: c.code, Depth: outbox.Depth{Files: 1}, Condition: spool.Waiting("", "failed", unchanged),
		})
		if got.Status != c.status || !strings.Contains(got.Remedy, c.remedy) {
			t.Errorf("%s: got %+v, want %s with the remedy %q", name, got, c.status, c.remedy)
		}
	}
}

func TestUnknownClusterIsExplainedByTheOwnToken(t *testing.T) {
	t.Parallel()
	for want, token := range map[string]ownToken{
		"this node's token does not permit sending to cluster c": {maySend: func(string) bool { return false }},
		"cluster c is unknown; the token was revoked":            {rejection: "the token was revoked"},
		"cluster c is unknown":                                   {maySend: func(string) bool { return true }},
	} {
		all := []Unclaimed{{Condition: spool.Stuck("", "cluster c is unknown", "correct the rules"), why: intake.Reason{Kind: intake.UnknownCluster, Cluster: "c"}}}
		if token.explainUnclaimed(all); all[0].Condition.Reason != want {
			t.Errorf("got %+v, want the reason %q", all[0].Condition, want)
		}
	}
}
