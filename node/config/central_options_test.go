package config

import (
	"fmt"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

func TestFixedOptionsPredictWhichChangesHaveNoEffect(t *testing.T) {
	token := keyring.Token{ID: "t", Scopes: []string{"send:a", "collect:b"}, SendOptions: SendOptions{"a": {"rate": "5KB/s"}}}
	outbox := func(cluster, settings string) string {
		return "uploaders: [ { spool: own, nexthop: [ { match: '', cluster: " + cluster + " } ]" + settings + " } ]\n"
	}
	inbox := func(cluster, settings string) string {
		return "collectors: [ { spool: own, cluster: " + cluster + settings + " } ]\n"
	}
	send := func(name, value string) OptionChange { return OptionChange{Send: SendOptions{"a": {name: value}}} }
	replace := OptionsByCluster{"b": {OptionReplace}}
	for _, tc := range []struct {
		settings string
		change   OptionChange
		want     string
	}{
		{withBaseDir, send("rate", ""), ""},
		{withBaseDir, OptionChange{On: replace, Subdirectories: new(true)}, ""},
		{outbox("a", ""), send("rate", ""), ""},
		{outbox("a", ", rate: 2KB/s"), send("rate", ""), "send:a:[rate]"},
		{outbox("a", ", rate: 2KB/s"), send("rate", "3KB/s"), "send:a:[rate]"},
		{outbox("a", ", rate: 2KB/s"), send("rate", "2000B/s"), ""},
		{outbox("a", ", send_window: [Sun]"), send("send_window", "Sat"), "send:a:[send_window]"},
		{outbox("a", ", send_window: [Sun]"), send("send_window", "Sun"), ""},
		{outbox("a", ", ordered: true"), send("ordered", ""), "send:a:[ordered]"},
		{outbox("a", ", max_age: 1h"), send("ordered", "true"), "send:a:[ordered]"},
		{outbox("[a, other]", ""), send("rate", "3KB/s"), "send:a:[rate]"},
		{outbox("a", "") + "managed: false", send("ordered", "true"), "send:a:[ordered]"},
		{outbox("a", ""), OptionChange{Subdirectories: new(true)}, "send:a:[subdirectories]"},
		{inbox("b", ""), OptionChange{On: replace}, "collect:b:[replace]"},
		{inbox("b", ""), OptionChange{Off: replace}, ""},
		{inbox("b", ", on_conflict: replace"), OptionChange{Off: replace}, "collect:b:[replace]"},
		{inbox("b", ""), OptionChange{On: OptionsByCluster{"b": {OptionResults}}}, "collect:b:[results]"},
		{inbox("b", ", results: true"), OptionChange{On: OptionsByCluster{"b": {OptionResults}}}, ""},
		{inbox("b", ", results: true"), OptionChange{On: OptionsByCluster{"b": {OptionBySender}}}, "collect:b:[by-sender]"},
		{inbox("withdrawn", ""), OptionChange{Subdirectories: new(true)}, ""},
		{"managed: { base_dir: srv, subdirectories: inboxes }", OptionChange{Subdirectories: new(false)}, "collect:b:[subdirectories]"},
		{"managed: { base_dir: srv, subdirectories: true }", OptionChange{Subdirectories: new(false)}, "collect:b:[subdirectories] send:a:[subdirectories]"},
	} {
		c, _ := mustLoadSite(t, token, tc.settings)
		if got := fmt.Sprint(c.FixedOptions().Overriding(tc.change, fsm.Grant{Scopes: token.Scopes})); got != "map["+tc.want+"]" {
			t.Errorf("%s with %+v: got %s, want %s", tc.settings, tc.change, got, tc.want)
		}
		if fixed := c.FixedOptions()["collect:b"]; len(fixed) > 5 {
			t.Errorf("%s: a member would ignore %v", tc.settings, fixed)
		}
	}
}
