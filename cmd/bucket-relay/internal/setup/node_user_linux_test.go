package setup

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

func TestUsersOfANameServiceAreFoundAndTheirHomesGuarded(t *testing.T) {
	top := t.TempDir()
	t.Chdir(top)
	t.Setenv("PATH", top)
	getent := "#!/bin/sh\ncase $2 in dana | 70001) echo 'dana:*:70001:70513::" + top + "/link/:/bin/sh' ;; *) exit 2 ;; esac\n"
	if err := errors.Join(os.WriteFile("getent", []byte(getent), 0o700), os.MkdirAll("dana/out", 0o700), os.Symlink("dana", "link"), os.MkdirAll("unlisted/.ssh", 0o700)); err != nil {
		t.Fatal(err)
	}
	for name, gid := range map[string]int{"dana": 70513, "70001": 70513, "70002": 70002} {
		if u, err := userdb.Lookup(name); err != nil || u.GID != gid {
			t.Errorf("%s: got %+v, %v", name, u, err)
		}
	}
	if !tier.IsRoot(t) {
		return
	}
	if err := errors.Join(os.Chown("dana", 70001, -1), os.Chown("dana/out", 70001, -1), os.Chown("unlisted", 70002, -1)); err != nil {
		t.Fatal(err)
	}
	for name, isRejected := range map[string]bool{"dana": true, "dana/out": false, "unlisted": true} {
		if err := CheckShareable(filepath.Join(top, name)); (err != nil) != isRejected {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestUnitsKeepTheSharedMemoryOfTheirUser(t *testing.T) {
	removes := regexp.MustCompile(`(?m)^(RemoveIPC|DynamicUser)=`) // the second implies the first
	for _, name := range []string{"bucket-relay", "bucket-relay-each@", "bucket-relay-fetch@", "bucket-relay-work@"} {
		if unit, err := os.ReadFile("../../../../deploy/" + name + ".service"); err != nil || removes.Match(unit) {
			t.Errorf("%s: setting %q, error %v", name, removes.Find(unit), err)
		}
	}
}

const unlistedID = 70123

func TestServiceDoesNotRunAsAnIDWithoutAnAccount(t *testing.T) {
	top := t.TempDir()
	p := sitePlan(top)
	p.Owner, p.DropIn = userdb.ByID(unlistedID), top+"/units/bucket-relay.service.d/50-setup.conf"
	c, err := p.change()
	mustSucceed(t, err)
	if _, err := c.changedDropIns(); err == nil || !strings.Contains(err.Error(), "useradd --no-create-home --uid 70123") {
		t.Errorf("got %v, want a remedy", err)
	}
}
