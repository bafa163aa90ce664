package systemtest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// One token is copied to more machines than the members keep records for. The test then follows the remedy.
func TestEveryMachineWithASitesTokenIsListed(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	hub := w.member("hub")
	withKey(w.networkKey("key"), hub)
	hub.startReady()
	id, token := hub.recordedToken("--site", "shop", "--collect", "all")
	var copies []*node
	for i := range 6 {
		name := fmt.Sprint("copy", i)
		copies = append(copies, w.site(name, token, []*node{hub}, w.netInbox(name, "all")))
	}
	startAll(copies...)
	var sites []httpapi.Site
	pollCommand(t, "six sites with a problem", func() (ok bool, text string) {
		sites, text = hub.sites()
		return len(sites) == len(copies) && !slices.ContainsFunc(sites, func(s httpapi.Site) bool {
			return !strings.HasPrefix(s.Name, "shop") || len(s.Collectors) != 1 || s.Status != httpapi.StatusStuck ||
				!strings.Contains(s.Reason, "6 machines use its token "+id)
		}), text
	})

	for _, n := range copies[1:] {
		n.kill()
	}
	for _, s := range sites {
		if s.Collectors[0] != "copy0" {
			hub.mustChange("sites", "rm", s.NodeID, "--force")
		}
	}
	hub.awaitSite("shop", "the only machine", func(s httpapi.Site) bool { return isOK(s) && slices.Equal(s.Collectors, []string{"copy0"}) })
}

// A missing scope is rejected like a collector above the token's limit. The collector gets no port, so its
// inbox is never opened.
func TestRejectedCollectorIsShownInSpoolsAndMetrics(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	hub := w.member("hub")
	withKey(w.networkKey("key"), hub)
	hub.startReady()
	_, token := hub.recordedToken("--site", "shop", "--collect", "allowed")
	shop := w.site("shop", token, []*node{hub}, w.netInbox("good", "allowed"), w.netInbox("bad", "forbidden"))
	shop.start()
	shop.awaitMatch("spools", `inbox allowed on shop .* ok; `, `inbox bad .* stuck: not registered: .*forbidden`, `remedy: run .bucket-relay sites set shop --collect forbidden`)
	shop.awaitBody("/metrics", `relay_status{kind="inbox",name="bad",status="stuck"} 1`)
	hub.awaitMatch("spools --all", `inbox bad .* stuck`)
}
