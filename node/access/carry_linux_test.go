package access

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// The operator removes the old network key as soon as the site reports the new one as stored.
func TestFailureAtAnyDiskStepOfAKeyChangeLeavesAValidToken(t *testing.T) {
	t.Parallel()
	member, now := mustOpenMember(t), time.Now().Truncate(time.Second)
	old, next := keyring.NewKey(now.Add(-time.Hour)), keyring.NewKey(now)
	both := keyring.NewRing(old, next)
	member.guard.Use(both)
	token := keyring.Token{Holder: "shop", Scopes: []string{"send:kept"}, Renews: true, Made: now, Expires: now.Add(48 * time.Hour)}
	r := renewalRig{member: member, files: siteFiles{"token": both.Sign(&token, old.ID())}}
	dir := mustWriteSite(t, r.files)
	site := mustStartSite(t, dir)
	if err := renewAt(t, member, fsm.Table{}, site, false); err != nil {
		t.Fatal(err)
	}
	r.files[clientPath] = mustReadSiteFile(t, dir, clientPath)
	r.table = tableWith(fsm.Grant{
		Token: token.ID, Site: "shop", Scopes: token.Scopes, LifetimeMS: time.Hour.Milliseconds(),
		Approvals: []fsm.Approval{{Signature: both.Approve(site.key.ID(), "shop", token.ID)}},
	})
	faultless := disktest.New(t)
	_, site = r.renewOn(t, faultless)
	if c := (&Control{client: site}); c.StoredKey() != next.ID().String() || !c.FallbackExpiry().IsZero() {
		t.Fatalf("the site has stored %s, and would use the old token until %v", c.StoredKey(), c.FallbackExpiry())
	}

	for step := 1; step <= len(faultless.Ops())+1; step++ {
		run := func(name string, failure error, crash func(d *disktest.Disk, dir string)) {
			t.Run(fmt.Sprintf("step %d %s", step, name), func(t *testing.T) {
				member.guard.Use(both)
				d := disktest.New(t)
				d.FailAt(step, failure)
				dir, site := r.renewOn(t, d)
				if (&Control{client: site}).StoredKey() == next.ID().String() {
					member.guard.Use(keyring.NewRing(next))
				}
				d.CutPower()
				crash(d, dir)
				if err := renewAt(t, member, r.table, mustStartSite(t, dir), false); err != nil || mustStartSite(t, dir).current.Load().token.Key != next.ID() {
					t.Errorf("the site does not get or keep the new token: %v", err)
				}
			})
		}
		dropUnsynced := func(d *disktest.Disk, dir string) { d.Restore(nil, dir) }
		run("kill", disktest.ErrPowerCut, func(d *disktest.Disk, _ string) { d.Revive() })
		run("power cut", disktest.ErrPowerCut, dropUnsynced)
		run("error and power cut", syscall.EIO, dropUnsynced)
		run("partial loss", disktest.ErrPowerCut, func(d *disktest.Disk, dir string) { d.Restore(rand.New(rand.NewPCG(1, uint64(step))), dir) })
		if step == 1 { // at later steps, a full disk makes package datadir bypass the simulated disk
			run("full disk and power cut", syscall.ENOSPC, dropUnsynced)
		}
	}
}
