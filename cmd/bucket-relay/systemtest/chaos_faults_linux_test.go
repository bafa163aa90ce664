package systemtest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// Upper limits for the length of an outage. They count the files that are produced for each cluster
// during the outage, at one file per chaosPace.
const (
	shortOutage = 25
	longOutage  = 100 // can exceed the time after which members and clients count as failed
)

// allFaults returns the faults of a run in random order. The site is the client node that collects.
// Its token is either wide, for all clusters, or narrow, without the restricted cluster. Faults
// that need a token, or a wide token, issue it themselves, so any order is valid.
func (c *chaos) allFaults() []func() {
	faults := []func(){
		c.killNodes, c.partition, c.replaceMember, c.narrowToken, c.replaceSite,
		c.killNodes, c.killNodes, c.killNodes, c.partition, c.partition, c.replaceSite, c.wipeSender, c.widenToken,
	}
	c.rng.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	return faults
}

// killNodes kills up to three nodes, which can cost the quorum, and restarts them.
func (c *chaos) killNodes() {
	nodes := c.pick(3)
	c.logf("kill %s", nodeNames(nodes))
	for _, n := range nodes {
		n.kill()
	}
	c.hold(shortOutage)
	for _, n := range nodes {
		n.start()
	}
	c.maybeCrash()
}

// maybeCrash adds a crash to the fault in progress, with a probability of one half: it kills a
// random node, other than the given nodes, and restarts it at once.
func (c *chaos) maybeCrash(except ...*node) {
	if c.rng.IntN(2) == 0 {
		return
	}
	c.hold(shortOutage)
	n := c.pick(1, except...)[0]
	c.logf("meanwhile, kill and restart %s", n.name)
	n.kill()
	n.start()
}

// replaceMember replaces a member that collects.
func (c *chaos) replaceMember() { c.replace(c.members[1+c.rng.IntN(2)]) }

// replaceSite replaces the client that collects. It first widens the client's token, because with
// the narrow token the new node could not take over the collector of the restricted cluster.
func (c *chaos) replaceSite() {
	c.widenToken()
	c.replace(c.site)
}

// wipeSender restarts a sender with an empty data directory. Its outboxes remain.
func (c *chaos) wipeSender() { c.replace(c.senders[c.rng.IntN(len(c.senders))]) }

// replace follows "Replace a node" in the manual: a node with the same configuration starts
// with an empty data directory. In half of the cases the inboxes are lost too.
func (c *chaos) replace(n *node) {
	loseInboxes := c.rng.IntN(2) == 0 && len(n.inboxes) > 0
	c.logf("replace %s (inboxes lost: %t)", n.name, loseInboxes)
	n.kill()
	n.wipe()
	c.replaced[n] = true
	if loseInboxes {
		c.oracle.replaceInboxes(n)
	}
	c.hold(shortOutage)
	if n == c.site && c.siteToken != "" {
		c.startWipedSite()
	} else {
		n.start()
		c.maybeCrash(n)
	}
	c.awaitRegistered(n)
}

// startWipedSite adds the step that a wiped client with a token needs: the operator removes
// each collector that the client's status reports as belonging to another node.
func (c *chaos) startWipedSite() {
	c.site.start()
	removed := map[string]bool{}
	nodetest.Within(c.t, waitLimit, "the site is ready", func() (bool, string) {
		status := c.site.status()
		for _, cluster := range chaosClusters {
			for _, id := range c.members[0].idsOf(cluster) {
				if removed[id] || !strings.Contains(status.Reason, id) || !strings.Contains(status.Reason, "belongs to") {
					continue
				}
				// Check the owner first. An earlier DELETE that timed out may already have handed
				// the collector to the new node, and a second DELETE would then remove it from the
				// table.
				code, table := c.members[0].httpDo(http.MethodGet, "/v1/clusters?consistent", "")
				if code != http.StatusOK || ownerIn(table, cluster, id) == status.NodeID {
					continue
				}
				code, _ = c.members[0].httpDo(http.MethodDelete, "/v1/clusters/"+cluster+"/collectors/"+id, "")
				removed[id] = code/100 == 2
			}
		}
		return status.Ready && status.Reason == "", fmt.Sprintf("%+v", status)
	})
}

// ownerIn returns the node of a collector in a response of GET /v1/clusters, or "".
func ownerIn(response, cluster, id string) string {
	var table httpapi.Clusters
	if json.Unmarshal([]byte(response), &table) != nil {
		return ""
	}
	for _, one := range table.Clusters[cluster].Collectors {
		if one.ID == id {
			return one.Node
		}
	}
	return ""
}

// awaitRegistered waits until both senders list the node's collectors under its current node ID.
func (c *chaos) awaitRegistered(n *node) {
	c.t.Helper()
	for _, sender := range c.senders {
		sender.awaitCollectorsOf(n, len(n.inboxes))
	}
}

// closeNetwork gives the site its first token, and then makes the other nodes reject
// unencrypted connections. It does nothing if the site already has a token.
func (c *chaos) closeNetwork() {
	if c.siteToken != "" {
		return
	}
	c.logf("give the site its first token")
	c.siteToken = c.issueToken(c.site, "collect", chaosClusters...)
	c.site.stop()
	c.site.net.insecure = false
	c.site.net.servers = c.source.net.servers
	c.site.net.options = []string{"token_file: " + c.tokenFile(c.site)}
	c.site.start()
	c.maybeCrash(c.site)
	c.awaitRegistered(c.site)
	c.awaitRecovery()
	c.logf("close the network")
	for _, n := range append(slices.Clone(c.members), c.source) {
		n.net.insecure = false
		n.writeConfig()
		n.sighup("configuration reloaded")
	}
	c.awaitRecovery()
	c.closed = time.Now()
}

// narrowToken gives the site a token that does not allow collecting for the restricted cluster. The
// restriction lasts through the following faults, until widenToken.
func (c *chaos) narrowToken() {
	c.closeNetwork()
	c.widenToken()
	c.logf("narrow the site's token")
	c.changeSiteToken(chaosAll, chaosOne)
	c.oracle.forbid(c.site, chaosRestricted)
	c.awaitRecovery()
	// A restart ends the sender's backoff, so it tries the forbidden collector at once.
	sender := c.senders[c.rng.IntN(len(c.senders))]
	c.logf("kill and restart %s", sender.name)
	sender.kill()
	sender.start()
	c.awaitRecovery()
	c.hold(shortOutage)
}

// widenToken restores the site's right for the restricted cluster, if the right was taken.
// The site must then receive the files that were queued in the meantime.
func (c *chaos) widenToken() {
	if !c.oracle.forbids() {
		return
	}
	c.logf("widen the site's token")
	c.oracle.allow()
	c.changeSiteToken(chaosClusters...)
	c.awaitRegistered(c.site)
	c.awaitRecovery()
}

// changeSiteToken reloads the site with a new token and revokes the old token, in either
// order. It returns when both senders know of the revocation.
func (c *chaos) changeSiteToken(clusters ...string) {
	old := c.siteToken
	steps := []func(){
		func() {
			c.siteToken = c.issueToken(c.site, "collect", clusters...)
			c.site.sighup("configuration reloaded")
		},
		func() { c.members[0].mustRequest(http.MethodDelete, "/v1/tokens/"+old, "") },
	}
	first := c.rng.IntN(2)
	steps[first]()
	c.maybeCrash(c.site)
	c.hold(shortOutage)
	steps[1-first]()
	for _, sender := range c.senders {
		nodetest.Within(c.t, waitLimit, sender.name+" knows that token "+old+" is revoked", func() (bool, string) {
			var table struct{ Revoked []string }
			sender.get("/v1/clusters", &table)
			return slices.Contains(table.Revoked, old), fmt.Sprint(table.Revoked)
		})
	}
}

// issueToken writes a new token to the node's token file and returns the token's ID.
// right is "send" or "collect".
func (c *chaos) issueToken(n *node, right string, clusters ...string) (id string) {
	c.t.Helper()
	var scopes []string
	for _, cluster := range clusters {
		scopes = append(scopes, right+":"+cluster)
	}
	body, err := json.Marshal(httpapi.TokenRequest{Scopes: scopes, Valid: "24h"})
	if err != nil {
		c.t.Fatal(err)
	}
	var issued httpapi.Token
	if err := json.Unmarshal([]byte(c.members[0].mustRequest(http.MethodPost, "/v1/tokens", string(body))), &issued); err != nil {
		c.t.Fatal(err)
	}
	c.writeFile(c.tokenFile(n), issued.Text)
	return issued.ID
}

func (c *chaos) tokenFile(n *node) string { return filepath.Join(c.dir, n.name+".token") }
