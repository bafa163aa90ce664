package setup

import (
	"errors"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/config"
)

func TestManagedDirectoryGetsAnEntryOnlyForAValue(t *testing.T) {
	p, _ := installedSite(t)
	out, in := Spool{Cluster: "tracking"}, Spool{Cluster: "truck-17"}
	add := func(value string) *Change {
		local := LocalOptions{Send: SpoolOptions{out: {"ordered": value}}, Collect: SpoolOptions{in: {"numbered": value}}}
		return mustAdd(t, mustInspect(t, p), Addition{Send: []Spool{out}, Collect: []Spool{in}, Local: local})
	}
	if c := add(""); len(c.Edits) > 0 {
		t.Errorf("restoring the defaults: %v", c.Edits)
	}
	c := add("true")
	if u := c.Next.Uploaders[0]; !u.Ordered || u.Spool != p.Outboxes()[0].Path || !c.Next.Collectors[0].Numbered {
		t.Errorf("got %+v and %+v", c.Next.Uploaders, c.Next.Collectors)
	}
}

func TestInvitationOfASiteHasNoAlarms(t *testing.T) {
	p, _ := installedSite(t)
	p.Alarms = AlarmsOf(config.Config{Notify: []config.Webhook{{URL: "https://chat.example.com/"}}})
	if _, err := Parse(p.Text()); !errors.Is(err, ErrDamaged) {
		t.Errorf("got %v", err)
	}
}

func TestUnrecordedDirFollowsFromTheDirectories(t *testing.T) {
	p, _ := installedSite(t)
	n := mustInspect(t, p)
	n.Config.Managed.BaseDir = ""
	if got := n.DefaultDir(); got != p.Dir {
		t.Errorf("got %s, want %s", got, p.Dir)
	}
	for _, outbox := range []string{"/elsewhere/out/tracking", p.Dir + "/out/other", p.Dir + "/in/tracking"} {
		n.Config.Uploaders[0].Spool = outbox
		if got := n.DefaultDir(); got != DefaultDir(p.ConfigFile) {
			t.Errorf("with the outbox %s: got %s", outbox, got)
		}
	}
}
