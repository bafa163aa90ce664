package systemtest

import (
	"strings"
	"testing"
)

// A command that an error suggests must work on the member where the operator reads the error.
func TestErrorOfAForwardedCommandNamesItsNode(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	key, hub := w.networkKey("key"), w.member("hub", w.netInbox("c1", "c"))
	bootstrapTogether(hub)
	withKey(key, hub)
	hub.startReady()
	out := w.outbox("out", "c")
	shop := w.site("shop-1", w.token(key, "send:c"), []*node{hub}, out)
	shop.net.options = append(shop.net.options, "remote_admin: true")
	shop.startReady()
	newProducer(t, out.dir, newSamples(1)).drop(1) // creates the queue
	hub.awaitOutput(strings.Fields("queue ls --site shop-1 --json"), `"c@c1"`)

	const unknownID = "0000000000000000.1"
	for _, c := range []struct {
		at            *node
		command, want string
	}{
		{hub, "dead retry " + unknownID, "`bucket-relay dead ls` lists the ids"},
		{shop, "dead retry " + unknownID, "`bucket-relay dead ls` lists the ids"},
		{hub, "dead retry " + unknownID + " --site shop-1", "`bucket-relay dead ls --site shop-1` lists the ids"},
		{hub, "dead rm " + unknownID + " --yes --site shop-1", "`bucket-relay dead ls --site shop-1` lists the ids"},
		{hub, "dead retry --all --outbox other --site shop-1", "`bucket-relay dead ls --site shop-1` shows the names"},
		{hub, "queue move c@c1 --to other@ --site shop-1", "`bucket-relay clusters` lists the names"},
		{hub, "queue drop other --yes --site shop-1", "bucket-relay queue ls --site shop-1"},
		{hub, "queue skip c@c1 --site shop-1", "queue c on hub is not ordered"},
		{hub, "resume collector c1 --site shop-1", "inbox c on hub is not paused"},
	} {
		if got, err := c.at.cli(strings.Fields(c.command)...); err == nil || !strings.Contains(got, c.want) {
			t.Errorf("%s on %s: got %v and %q, want an error with %q", c.command, c.at.name, err, got, c.want)
		}
	}
}
