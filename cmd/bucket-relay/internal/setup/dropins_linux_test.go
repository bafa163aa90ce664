package setup

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
)

func TestNothingNamesADeletedUserAfterTheHandover(t *testing.T) {
	if !tier.IsRoot(t) {
		return
	}
	for _, closed := range [][]string{nil, {"/a/out", "/b/in"}} {
		inspect, top := serviceOf(t)
		current := func() Installed {
			n := inspect()
			text, err := readRegular(n.dropIn)
			mustSucceed(t, err)
			n.Unit.Apply(n.dropIn, text+"X-MountPoint="+top+"/a")
			return n
		}
		mustAdd(t, current(), Addition{Send: []Spool{{"tracking", top + "/a/out"}}, Archive: new(top + "/sent")})
		for _, name := range []string{"a/out/.relay", "a/out/.relay/links", "b/in/.relay"} {
			mustSucceed(t, os.Mkdir(top+"/"+name, 0o750), os.Chown(top+"/"+name, guest.UID, guest.GID))
		}
		for _, name := range []string{"a/out/.relay/links/1", "b/in/.relay/ledger.db", "b/in/unread", "sent/old", "etc/token.bak"} {
			mustSucceed(t, os.WriteFile(top+"/"+name, nil, 0o640), os.Chown(top+"/"+name, guest.UID, guest.GID))
		}
		mustSucceed(t, os.Chmod(top+"/b", 0o755)) // the entry for the passage now restricts the user
		for _, dir := range closed {
			c, err := current().Close(top + dir)
			mustSucceed(t, err)
			mustFinish(t, c)
		}
		n := current()
		n.Owner = new(*guest)
		n.Owner.IsUnlisted = true
		mustRunAs(t, n, successor)
		mustSucceed(t, filepath.Walk(top, func(path string, info fs.FileInfo, err error) error {
			if uid, gid := perm.IDs(info); uid == guest.UID || gid == guest.GID {
				t.Errorf("closed %v: %s belongs to %d:%d", closed, path, uid, gid)
			}
			for _, kind := range []perm.Kind{perm.Access, perm.Default} {
				if _, isNamed := mustReadACL(t, path, kind)[perm.Subject{Tag: perm.TagUser, ID: uint32(guest.UID)}]; isNamed {
					t.Errorf("closed %v: %s of %s names the user", closed, kind, path)
				}
			}
			return err
		}))
		if closed != nil {
			wantRights(t, successor, top, map[string]perm.Rights{"a/out": perm.Read | perm.Search, "b/in": 0})
		}
	}
}
