//go:build root && linux

package systemtest

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

var fleetHubs = []string{"hub", "hub-2", "hub-3"}

// Each hub of the tutorial is a network namespace, and each device is behind a router that masquerades it. The test
// plays the tills: it uses the directories of a site, but runs no command there that the page does not have.
func TestManualRunsAFleetOfShops(t *testing.T) {
	t.Parallel()
	shops := []string{"shop-1", "shop-2", "shop-3"}
	w, hosts := startFleetHosts(t, append(shops, "new-device")...)
	page := strings.NewReplacer("hub.example.com", w.hosts.ip(0), "hub-2.example.com", w.hosts.ip(1), "hub-3.example.com", w.hosts.ip(2),
		" --member ", " --member --config /etc/bucket-relay/relay.yaml ", "15m", "3s").Replace(manualPage(t, "tutorials/fleet.md"))
	checkSitesOnlyJoin(t, page)

	var tills sync.WaitGroup
	t.Cleanup(tills.Wait)
	startTill := func(name string) { tills.Go(func() { hosts[name].reportStock(t) }) }
	after := map[string]func(){
		"Set up the centre": hosts["hub"].sendOnlyRenamedFiles,
		"A price list for all": func() {
			for _, shop := range shops {
				hosts[shop].awaitOnly("/srv/relay/in/prices", "prices.csv", "apples,0.45\n")
			}
		},
		"A price list for one": func() { hosts["shop-2"].awaitOnly("/srv/relay/in/shop-2", "prices.csv", "apples,0.30\n") },
		"A new cluster": func() {
			for _, shop := range shops {
				hosts[shop].awaitDir("/srv/relay/out/stock")
			}
			startTill("shop-1")
			startTill("shop-3")
		},
		"A missing file": func() { startTill("shop-2") },
		"A theft":        func() { hosts["shop-2"].edit("/srv/relay/out/sales/forged.csv", "forged") },
		"A replacement": func() {
			hosts["new-device"].awaitOnly("/srv/relay/in/prices", "prices.csv", "apples,0.50\n")
			hosts["new-device"].awaitDir("/srv/relay/out/stock")
			hosts["shop-2"].awaitOnly("/srv/relay/in/prices", "prices.csv", "apples,0.45\n")
			hosts["hub"].checkFiles("/srv/sales/shop-2", "sales-2.csv", "sales.csv")
		},
	}
	working := []string{"shop-1", "new-device", "shop-3"}
	before := map[string]func(){
		"Make the hub redundant": func() { hosts["shop-3"].kill() },
		"Lose the first hub": func() {
			w.destroy(0, hosts["hub"].node)
			hosts["shop-1"].kill() // its file names only the lost hub
			hosts["shop-1"].run("systemctl start bucket-relay")
			hosts.checkExchange(t, working...)
		},
	}
	after["Make the hub redundant"] = hosts.replaceNetworkKey
	after["Lose the first hub"] = func() { hosts.checkExchange(t, working...) }
	for section := range strings.SplitSeq(page, "\n## ") {
		heading, _, _ := strings.Cut(section, "\n")
		began := time.Now()
		if prepare := before[heading]; prepare != nil {
			prepare()
			delete(before, heading)
		}
		hosts.followText(t, "tutorials/fleet.md", section)
		if check := after[heading]; check != nil {
			check()
			delete(after, heading)
		}
		t.Logf("%s: %v", heading, time.Since(began).Round(time.Millisecond))
	}
	maps.Copy(after, before)
	for heading := range after {
		t.Errorf("the page has no section %q", heading)
	}
}

// replaceNetworkKey takes the steps of security.md while shop-3 is switched off, and lets that shop catch up.
func (hosts taskHosts) replaceNetworkKey() {
	hub := hosts["hub"]
	hub.run("(umask 077; bucket-relay key new > new.key)")
	for _, name := range fleetHubs {
		hosts[name].run("bucket-relay key add new.key")
	}
	hub.await("bucket-relay key carry --before now", "approved 3 sites for the network key …")
	hub.await("bucket-relay key status", "site shop-3: approved…\n"+
		"next: keep the old network key, and wait until the approved sites have stored their new tokens")
	hub.await("bucket-relay key status | grep -c '^  site '", "1")

	hosts["shop-3"].run("systemctl start bucket-relay")
	hub.await("bucket-relay sites", "3 of 3 sites have the members' addresses: …")
	hub.await("bucket-relay health", "… 3 voters: can lose 1 more node")
	hub.await("bucket-relay key status", "next: run 'bucket-relay key remove' on hub, hub-2, hub-3")
	for _, name := range fleetHubs {
		hosts[name].run("bucket-relay key remove")
	}
	hub.await("bucket-relay key status", "next: nothing to do; all nodes have only this network key; …")
	hub.run("bucket-relay backup save hub.backup")
}

// startFleetHosts returns three hubs and the sites, none of which is configured yet.
func startFleetHosts(t *testing.T, sites ...string) (*natWorld, taskHosts) {
	t.Helper()
	w := &natWorld{hosts: newHosts(t, len(fleetHubs)+len(sites)), world: newWorld(t)}
	hosts := taskHosts{}
	add := func(name string, host int, ip string) {
		n := w.nodeOn(host, name, "127.0.0.1:10088")
		n.net = &netConfig{ip: ip}
		w.mkdir(name + "/srv")
		hosts[name] = &taskHost{node: n, root: w.mkdir(name), config: filepath.Join(w.mkdir(name+"/etc"), "relay.yaml")}
	}
	for i, name := range fleetHubs {
		add(name, i, "0.0.0.0")
	}
	for i, name := range sites {
		add(name, w.behind(len(fleetHubs)+i, false), siteAddress)
	}
	return w, hosts
}

// destroy ends a member as a power cut does: its peers get no packet that closes their connections.
func (w *natWorld) destroy(host int, n *node) {
	w.hosts.in(w.hosts.names[host], "nft", "add table inet off; add chain inet off out { type filter hook output priority 0; policy drop; }")
	n.kill()
}

// checkExchange waits until each site has received a new file from hub-3, and has sent one to hub-2 or hub-3.
func (hosts taskHosts) checkExchange(t *testing.T, sites ...string) {
	t.Helper()
	began := time.Now()
	name := fmt.Sprintf("check-%d.csv", began.UnixNano())
	hosts["hub-3"].edit("/srv/to-all/"+name, "down")
	for _, site := range sites {
		hosts[site].edit("/srv/relay/out/sales/"+name, "up")
	}
	for _, site := range sites {
		hosts[site].awaitDir("/srv/relay/in/prices/" + name)
	}
	nodetest.Within(t, waitLimit, "a file from each site", func() (bool, string) {
		all, _ := filepath.Glob(filepath.Join(hosts["hub"].w.dir, "hub-[23]/srv/sales/*", name)) // the pattern is valid
		return len(all) == len(sites), fmt.Sprint(all)
	})
	t.Logf("all sites have sent and received after %v", time.Since(began).Round(time.Millisecond))
}

// tillCommand stands in for a till, which writes a file. `wait` spares the reader the file's settle time.
var tillCommand = regexp.MustCompile(`^(echo \S+ \| sudo -u bucket-relay tee /srv/relay/out/\S+|sudo bucket-relay wait)$`)

// checkSitesOnlyJoin fails unless each site runs one command, which is join, and otherwise only writes to its outboxes.
func checkSitesOnlyJoin(t *testing.T, page string) {
	t.Helper()
	joined := map[string]bool{}
	for _, block := range codeBlock.FindAllStringSubmatch(page, -1) {
		if file := hostFile.FindStringSubmatch(block[2]); file != nil && !slices.Contains(fleetHubs, file[1]) {
			t.Errorf("the page edits %s on %s", file[2], file[1])
		}
		for _, c := range hostPrompt.FindAllStringSubmatch(block[2], -1) {
			if tillCommand.MatchString(c[2]) {
				continue
			}
			if !slices.Contains(fleetHubs, c[1]) && (joined[c[1]] || !strings.HasPrefix(c[2], "sudo bucket-relay join ") || strings.ContainsAny(c[2], ";&|")) {
				t.Errorf("the page runs a command on %s: %s", c[1], c[2])
			}
			joined[c[1]] = true
		}
	}
}

// reportStock writes a file into the host's outbox for stock at short intervals, until the test ends.
func (h *taskHost) reportStock(t *testing.T) {
	dir, tick := h.localize("/srv/relay/out/stock"), time.NewTicker(500*time.Millisecond)
	defer tick.Stop()
	for i := 0; t.Context().Err() == nil; i++ {
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("stock-%d.csv", i)), []byte("apples,1\n"), 0o640); err != nil {
			t.Error(err)
			return
		}
		select {
		case <-tick.C:
		case <-t.Context().Done():
		}
	}
}

func (h *taskHost) awaitDir(dir string) {
	h.w.t.Helper()
	nodetest.Within(h.w.t, waitLimit, dir+" on "+h.name, func() (bool, string) {
		_, err := os.Stat(h.localize(dir))
		return err == nil, fmt.Sprint(err)
	})
}

// awaitOnly waits until a file has the given content and is the only one in its directory.
func (h *taskHost) awaitOnly(dir, name, content string) {
	h.w.t.Helper()
	nodetest.Within(h.w.t, waitLimit, fmt.Sprintf("%q in %s/%s on %s", content, dir, name, h.name), func() (bool, string) {
		all, _ := filepath.Glob(h.localize(dir) + "/[^.]*") // the pattern is valid
		text, err := os.ReadFile(filepath.Join(h.localize(dir), name))
		return string(text) == content && len(all) == 1, fmt.Sprintf("%q, %v, %q", text, err, all)
	})
}

// sendOnlyRenamedFiles keeps a file that is written in place in the host's outbox. The test repeats each trace
// until it succeeds, and would not notice otherwise that a reader's trace says "not ready".
func (h *taskHost) sendOnlyRenamedFiles() {
	h.w.t.Helper()
	before, after, found := strings.Cut(mustRead(h.w.t, h.config), "    nexthop:")
	if !found {
		h.w.t.Fatalf("%s has no outbox", h.name)
	}
	h.w.writeFile(h.config, before+"    settle: 1h\n    nexthop:"+after)
	h.mustRun("bucket-relay reload")
}
