package systemtest

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// invitedToken runs invite, and returns the path of a file with the invitation's token.
func (n *node) invitedToken(args ...string) (path string) {
	n.w.t.Helper()
	out, _ := n.mustChange(append([]string{"invite"}, args...)...)
	_, payload, _ := strings.Cut(strings.TrimSpace(out), ":")
	raw, _ := base64.RawURLEncoding.DecodeString(payload) // a damaged payload is not valid JSON
	var inv struct{ Token string }
	if err := json.Unmarshal(raw, &inv); err != nil {
		n.w.t.Fatal(err)
	}
	path = filepath.Join(n.w.t.TempDir(), "token")
	n.w.writeFile(path, inv.Token)
	return path
}

// Files flow throughout. The cluster has a second collector, so a file would bypass the site if one table lacked
// its collector. The commands and the devices use a follower, and each device has its inbox at another path.
func TestReplacedSiteMissesNoFile(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	out, hq := w.outbox("out", "prices"), w.netInbox("hq", "prices")
	members := []*node{w.member("n1", out, hq), w.member("n2"), w.member("n3")}
	bootstrapTogether(members...)
	withKey(w.networkKey("key"), members...)
	startAll(members...)
	follower := awaitFollower(t, members)
	var dirs []string
	startDevice := func(invite ...string) *node {
		in := w.netInbox("", "prices")
		dirs = append(dirs, in.dir)
		device := w.site(fmt.Sprint("device", len(dirs)), follower.invitedToken(invite...), []*node{follower}, in)
		device.startReady()
		return device
	}
	published := func(dir string) []string {
		paths, _ := filepath.Glob(filepath.Join(dir, "[^.]*")) // the pattern is valid
		return paths
	}
	awaitFiles := func() {
		nodetest.Within(t, waitLimit, "files at the newest device", func() (bool, string) { return len(published(dirs[len(dirs)-1])) >= 5, "" })
	}

	stolen := startDevice("shop", "--collect", "prices")
	first := members[0].awaitSite("shop", "a receiver", func(s httpapi.Site) bool { return len(s.Collectors) == 1 })
	members[0].awaitListed("hq")
	flow := startFlow(t, out, 1, 20*time.Millisecond)
	awaitFiles()

	// The theft follows a change of rights, which has given the device a renewed token.
	follower.mustChange("sites", "set", "shop", "--send", "alarms", "--collect", "prices,replace")
	follower.awaitSite("shop", "up to date", func(s httpapi.Site) bool {
		return s.Rights != nil && len(s.Rights.Send) == 1 && s.Rights.State == httpapi.RightsCurrent
	})
	text, _ := follower.mustChange("sites", "revoke", "shop", "--json")
	var revoked httpapi.RevokedSites
	if err := json.Unmarshal([]byte(text), &revoked); err != nil || len(revoked.Sites) != 1 || !slices.Equal(revoked.Sites[0].Tokens, []string{first.Token}) {
		t.Fatalf("sites revoke: %v\n%s", err, text)
	}
	stolen.awaitTunnels(0)
	stolen.awaitBody("/v1/status", "the token was revoked", "invite shop --replace")

	working := startDevice("shop", "--replace")
	awaitFiles()
	last := startDevice("shop", "--replace")
	awaitFiles()
	working.awaitTunnels(0)

	flow.checkAll(t, out, readInbox(t, hq.dir, nil))
	got := map[string]bool{} // a file whose receipt was cut off is at two devices
	for _, dir := range dirs {
		for _, name := range published(dir) {
			body, _ := os.ReadFile(name) // identifySample reports a missing body
			id, err := identifySample(filepath.Base(name), body)
			if err != nil {
				t.Fatal(err)
			}
			got[id] = true
		}
	}
	if len(got) != flow.samples.made() {
		t.Errorf("the site's devices have %d of %d files", len(got), flow.samples.made())
	}
	site := members[0].awaitSite("shop", "the last device", func(s httpapi.Site) bool { return s.NodeID == last.status().NodeID && s.Rights != nil })
	if r := site.Rights; !slices.Equal(site.Collectors, first.Collectors) || !slices.Equal(r.Send, []string{"alarms"}) || !slices.Equal(r.Options["prices"], []string{"replace"}) || !r.Renews {
		t.Errorf("the site has the collectors %q and the rights %+v", site.Collectors, r)
	}
	if sites, text := members[0].sites(); len(sites) != 1 {
		t.Errorf("former devices are listed:\n%s", text)
	}
}
