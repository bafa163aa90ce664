package access

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// dataDisk is a [safepath.Disk] for the files in one directory.
type dataDisk struct{ dir disk.Dir }

func (d dataDisk) Create(path string, mode os.FileMode) (safepath.PartialFile, error) {
	return d.dir.Create(filepath.Base(path), mode)
}

func (d dataDisk) Rename(path, newPath string) error {
	return d.dir.Rename(filepath.Base(path), d.dir, filepath.Base(newPath))
}

func (d dataDisk) Remove(path string) error { return d.dir.Remove(filepath.Base(path)) }
func (d dataDisk) SyncDir(string) error     { return d.dir.Sync() }

// renewalRig has a member, and the files of a site whose configured token has expired. The site is therefore
// locked out if it loses renewed.token.
type renewalRig struct {
	member *Control
	files  siteFiles
	table  fsm.Table // has revision 1 of the site's rights
}

func newRenewalRig(t *testing.T) renewalRig {
	t.Helper()
	member, now := mustOpenMember(t), time.Now().Truncate(time.Second)
	token := keyring.Token{Holder: "shop", Scopes: []string{"send:kept"}, Renews: true, Made: now, Expires: now.Add(time.Hour)}
	files := siteFiles{renewedPath: member.guard.Ring().Sign(&token, keyring.KeyID{})}
	token.Made, token.Expires = now.Add(-48*time.Hour), now.Add(-24*time.Hour)
	files["token"] = member.guard.Ring().SignAgain(token, token.Key)
	dir := mustWriteSite(t, files)
	if err := renewAt(t, member, fsm.Table{}, mustStartSite(t, dir), false); err != nil {
		t.Fatal(err)
	}
	files[clientPath] = mustReadSiteFile(t, dir, clientPath)
	return renewalRig{member, files, tableWith(fsm.Grant{Token: token.ID, Site: "shop", Scopes: token.Scopes, Revision: 1, LifetimeMS: time.Hour.Milliseconds()})}
}

// renewOn starts the site in a new directory, and renews its token with all writes going through d.
func (r renewalRig) renewOn(t *testing.T, d *disktest.Disk) (dir string, cc *clientCredentials) {
	t.Helper()
	dir = disktest.MemDir(t)
	mustWriteSiteIn(t, dir, r.files)
	cc = mustStartSite(t, dir)
	data, err := d.Open(filepath.Join(dir, "data"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = data.Close() }() // it may report the power cut
	cc.tokenFile = datadir.NewSecretFileOn(dataDisk{data}, filepath.Join(dir, renewedPath))
	cc.file = datadir.NewSecretFileOn(dataDisk{data}, filepath.Join(dir, clientPath))
	if err := renewAt(t, r.member, r.table, cc, false); err != nil {
		t.Fatal(err)
	}
	return dir, cc
}

// checkRestart checks that the site starts with a token of at least the given revision, and can renew it.
func (r renewalRig) checkRestart(t *testing.T, dir string, revision uint64) {
	t.Helper()
	cc := mustStartSite(t, dir)
	if got := cc.current.Load().token; got.Revision < revision || got.Expires.Before(time.Now()) || cc.certificateErr() != nil {
		t.Fatalf("the site starts with %+v and %v, want a valid token of at least revision %d", got, cc.certificateErr(), revision)
	}
	if err := renewAt(t, r.member, r.table, cc, false); err != nil || mustStartSite(t, dir).current.Load().token.Revision != 1 {
		t.Errorf("the site does not get or keep the next token: %v", err)
	}
}

func TestFailureAtAnyDiskStepOfARenewalLeavesAValidToken(t *testing.T) {
	t.Parallel()
	r, faultless := newRenewalRig(t), disktest.New(t)
	dir, _ := r.renewOn(t, faultless)
	steps := faultless.Ops()
	faultless.CutPower()
	faultless.Restore(nil, dir)
	r.checkRestart(t, dir, 1)

	for step := 1; step <= len(steps)+1; step++ { // the last run has its cut after the renewal
		var revision uint64
		if step > len(steps)/2 { // client.json takes as many steps as the token, which must be durable first
			revision = 1
		}
		run := func(name string, failure error, crash func(d *disktest.Disk, dir string)) {
			t.Run(fmt.Sprintf("step %d %s", step, name), func(t *testing.T) {
				d := disktest.New(t)
				d.FailAt(step, failure)
				dir, _ := r.renewOn(t, d)
				d.CutPower()
				crash(d, dir)
				r.checkRestart(t, dir, revision)
			})
		}
		run("kill", disktest.ErrPowerCut, func(d *disktest.Disk, _ string) { d.Revive() })
		run("power cut", disktest.ErrPowerCut, func(d *disktest.Disk, dir string) { d.Restore(nil, dir) })
		run("error and power cut", syscall.EIO, func(d *disktest.Disk, dir string) { d.Restore(nil, dir) })
		for seed := range uint64(3) {
			run(fmt.Sprint("partial loss ", seed), disktest.ErrPowerCut, func(d *disktest.Disk, dir string) { d.Restore(rand.New(rand.NewPCG(seed, uint64(step))), dir) })
		}
	}
}
