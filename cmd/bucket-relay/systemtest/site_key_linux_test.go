package systemtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// keyFleet is a network whose members share one key file, and whose sites send sales and receive prices.
type keyFleet struct {
	*world
	members          []*node
	keyFile          string
	oldLine, newLine string
	prices           *outbox
	sales            *inbox
}

type keySite struct {
	*node
	out *outbox
	in  *inbox
}

func newKeyFleet(t *testing.T, otherMembers ...string) *keyFleet {
	w := newWorld(t)
	f := &keyFleet{world: w, keyFile: w.networkKey("key"), prices: w.outbox("prices", "prices"), sales: w.netInbox("sales", "sales")}
	f.oldLine, f.newLine = mustRead(t, f.keyFile), mustRead(t, w.networkKey("new-key"))
	f.members = []*node{w.member("hub", f.prices, f.sales)}
	for _, name := range otherMembers {
		f.members = append(f.members, w.member(name))
	}
	bootstrapTogether(f.members...)
	withKey(f.keyFile, f.members...)
	return f
}

// startSite starts a device for the site with the given name. bin is empty for the current version.
func (f *keyFleet) startSite(name, bin, token string) keySite {
	s := keySite{out: f.outbox(name+"-out", "sales"), in: f.netInbox(name+"-in", "prices")}
	s.node = f.site(name, token, f.members, s.out, s.in)
	s.bin = bin
	s.startReady()
	for _, m := range f.members {
		m.awaitSite(name, "listed", func(s httpapi.Site) bool { return s.Version != "" && len(s.Collectors) == 1 })
	}
	return s
}

func (f *keyFleet) invite(name string) (token string) {
	return f.members[0].invitedToken(name, "--send", "sales", "--collect", "prices")
}

func (f *keyFleet) useKeys(lines string, flags ...string) {
	f.writeFile(f.keyFile, lines)
	for _, m := range f.members {
		m.mustChange(append([]string{"reload"}, flags...)...)
	}
}

// exchange sends a file to the sites, and one from each of them.
func (f *keyFleet) exchange(name string, sites ...keySite) {
	f.t.Helper()
	f.writeFile(filepath.Join(f.prices.dir, name), name)
	for _, s := range sites {
		f.writeFile(filepath.Join(s.out.dir, s.name+name), name)
	}
	for _, s := range sites {
		for _, path := range []string{filepath.Join(s.in.dir, name), filepath.Join(f.sales.dir, s.name+name)} {
			nodetest.Within(f.t, waitLimit, path, func() (bool, string) {
				got, _ := os.ReadFile(path) // missing until it is published
				return string(got) == name, s.tail()
			})
		}
	}
}

func (n *node) wantFailure(command string, parts ...string) {
	n.w.t.Helper()
	pollCommand(n.w.t, command+" to fail", func() (bool, string) {
		text, err := n.cli(strings.Fields(command)...)
		if err == nil {
			n.w.t.Fatalf("%s has succeeded:\n%s", command, text)
		}
		return hasAll(text, parts), text
	})
}

func TestSitesFollowANewNetworkKey(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	f := newKeyFleet(t, "n2", "n3")
	startAll(f.members...)
	hub, follower := f.members[0], awaitFollower(t, f.members)
	running, offline := f.startSite("running", "", f.invite("running")), f.startSite("offline", "", f.invite("offline"))
	revoked := f.startSite("revoked", "", f.invite("revoked"))
	carry := "key carry --before " + time.Now().UTC().Format(time.RFC3339Nano)
	late := f.startSite("late", "", f.invite("late"))
	offline.kill()
	revoked.kill()
	// After a month offline, a site has no certificate with which it could prove its key pair.
	credentials := filepath.Join(offline.dataDir(), "client.json")
	f.writeFile(credentials, strings.Replace(mustRead(t, credentials), `"certificate"`, `"expired"`, 1))

	f.writeFile(f.keyFile, f.oldLine+f.newLine)
	hub.mustChange("reload")
	hub.wantFailure(carry, "first add the network key", "n2, n3")
	f.useKeys(f.oldLine + f.newLine)
	follower.awaitMatch("key status", `site running: not approved`, `next: run 'bucket-relay key carry`)
	follower.wantFailure(carry, "approved ", "  site offline\n", "not approved:\n  site late: its device at")
	hub.mustChange("sites", "revoke", "revoked")
	hub.mustChange("sites", "set", "offline", "--send", "alarms")
	hub.awaitMatch("key status", `key:\n  site late: not approved.*\n  site offline: approved.*\nnext`)
	f.exchange("monday", running, late)

	f.writeFile(f.keyFile, f.newLine)
	hub.wantFailure("reload", "site offline", "site late", "nothing was changed")
	offline.start()
	revoked.start()
	revoked.awaitBody("/v1/status", "the token was revoked")
	hub.awaitMatch("key status", `key:\n  site late: .*\nnext`)
	offline.kill()

	f.useKeys(f.newLine, "--yes")
	offline.startReady()
	f.exchange("tuesday", running, offline)
	hub.awaitSite("offline", "up to date", func(s httpapi.Site) bool {
		return s.Rights != nil && len(s.Rights.Send) == 2 && s.Rights.State == httpapi.RightsCurrent
	})
	hub.awaitMatch("key status", `site late: locked out`)
	for _, s := range []keySite{late, revoked} {
		if _, err := os.Stat(filepath.Join(s.dataDir(), "renewed.token")); err == nil {
			t.Errorf("%s has a new token", s.name)
		}
	}
	hub.mustChange("sites", "revoke", "running")
	running.awaitBody("/v1/status", "the token was revoked")
}

func TestReleasedSiteAndMemberFollowANewNetworkKey(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	f := newKeyFleet(t, "old")
	f.members[1].bin = previousBinary(t)
	startAll(f.members...)
	shop := f.startSite("shop", previousBinary(t), f.invite("shop"))
	f.useKeys(f.oldLine + f.newLine)
	f.members[0].awaitMatch("key carry --before now", `approved `)
	for _, m := range f.members {
		m.awaitMatch("key status", `next: run 'bucket-relay key remove'`)
	}
	f.useKeys(f.newLine)
	f.exchange("monday", shop)
}
