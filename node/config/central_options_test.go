package config

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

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
		{outbox("a", ""), send("keep", "7d"), ""},
		{outbox("a", ", after: delete"), send("keep", "7d"), "send:a:[keep]"},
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

func TestCentreExpiresOnlyAnArchiveThatItHasCreated(t *testing.T) {
	plain := keyring.Token{ID: "t", Scopes: []string{"send:a"}}
	keeping := plain
	keeping.SendOptions = SendOptions{"a": {OptionKeep: "7d"}}
	const outbox = "uploaders: [ { spool: own, nexthop: [ { match: '', cluster: a } ]%s } ]\n"

	for _, settings := range []string{withBaseDir, fmt.Sprintf(outbox, "")} {
		c, _ := mustLoadSite(t, keeping, settings)
		if u := c.Uploaders[0]; u.Keep != 7*24*time.Hour || !strings.HasPrefix(u.Archive, c.DataDir) {
			t.Errorf("%s: the archive %q keeps files for %v", settings, u.Archive, u.Keep)
		}
		if u := c.WithRights(plain).Uploaders[0]; u.Keep != 0 || u.Archive != "" {
			t.Errorf("%s: after no-keep, the archive %q keeps files for %v", settings, u.Archive, u.Keep)
		}
	}
	c, dir := mustLoadSite(t, keeping, fmt.Sprintf(outbox, ", after: { archive: sent }"), "sent")
	if u := c.Uploaders[0]; u.Keep != 0 || u.Archive != filepath.Join(dir, "sent") {
		t.Errorf("the site's own archive %q keeps files for %v", u.Archive, u.Keep)
	}
}
