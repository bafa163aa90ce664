package setup

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

func mustCreate(t *testing.T, path, text string) {
	t.Helper()
	mustSucceed(t, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600))
}

func TestArgumentsOfAnInstance(t *testing.T) {
	for _, options := range []string{
		`ARGS="/in --out '/my out'"`,
		"ARGS=/old\nARGS=/in --out \"/my out\"\r\n#ARGS=it's\n",
		"ARGS=\"/in \\\n --out\n \\\"/my out\\\"\"\nOTHER=1",
	} {
		if got := arguments(options); !slices.Equal(got, []string{"/in", "--out", "/my out"}) {
			t.Errorf("%q: got %q", options, got)
		}
	}
	if got := parseInstance("fetch", "ARGS=sftp://host/ --move-to / --out=/out/"); got.inbox != "" || got.out != "/out" {
		t.Errorf("got %+v", got)
	}
}

func TestChangeNamesTheInstancesThatItCutsOff(t *testing.T) {
	p, top := installedSite(t)
	inbox := func(dir string) Addition { return Addition{Collect: []Spool{{"truck-17", top + dir}}} }
	mustCreate(t, top+"/keyring", "")
	mustCreate(t, connectorDirs(p.ConfigFile)[0]+"/x/options", "ARGS="+top+"/old -- gpg --keyring "+top+"/keyring")
	c := mustAdd(t, mustInspect(t, p), inbox("/old"))
	if got := c.AffectedInstances(); len(got) > 0 {
		t.Errorf("got %q", got)
	}
	c.Owner, c.NewOwner = perm.OwnerOf(top), &userdb.User{Name: "bob"}
	moved, moveErr := mustInspect(t, p).Add(inbox("/new"))
	closed, closeErr := mustInspect(t, p).Close(top + "/old")
	mustSucceed(t, moveErr, closeErr)
	for change, want := range map[*Change]string{c: "/keyring", moved: "/old", closed: "/old"} {
		if got := change.AffectedInstances(); len(got) != 1 || !strings.Contains(got[0], "uses "+top+want) {
			t.Errorf("got %q, want %s", got, want)
		}
	}
}

func TestNewUserGetsWhatTheServicesNeedAndNoMore(t *testing.T) {
	p, top := installedSite(t)
	out, in := p.Outboxes()[0].Path, p.Inboxes()[0].Path
	queue := out + "/.relay/queues/q"
	for _, path := range []string{top + "/done/.each/lock", top + "/private/file", top + "/original", queue + "/own", in + "/unread"} {
		mustCreate(t, path, "")
	}
	mustCreate(t, connectorDirs(p.ConfigFile)[0]+"/x/options", "ARGS="+in+" --out "+top+"/done -- cat")
	mustSucceed(t, os.Symlink(top+"/private", out+"/.fetch"), os.Link(top+"/original", queue+"/linked"), os.Link(queue+"/own", queue+"/copy"))
	c, err := mustInspect(t, p).Add(Addition{})
	mustSucceed(t, err)
	from, to := perm.OwnerOf(top), perm.OwnerOf(top)
	if tier.IsRoot(t) {
		to = &userdb.User{UID: 61001, GID: 61001}
	} else {
		for _, path := range c.Config.Files() {
			mustSucceed(t, os.Chmod(path, 0o600)) // only root can take a file from a shared group
		}
	}
	c.Owner, c.NewOwner, c.applied = from, to, installer{owner: to}
	defer func() { mustSucceed(t, c.Undo()) }()
	mustSucceed(t, c.shareDirs(&c.applied), c.handOver(&c.applied))
	for path, want := range map[string]*userdb.User{top + "/done/.each/lock": to, queue + "/own": to, top + "/private/file": from, top + "/original": from} {
		if got := perm.OwnerOf(path).UID; got != want.UID {
			t.Errorf("%s belongs to %d, want %d", path, got, want.UID)
		}
	}
	for _, path := range []string{top + "/done", in + "/unread", queue + "/linked"} {
		if got := slices.ContainsFunc(c.applied.result.Grants, func(g Grant) bool { return g.Path == path }); got != (to.UID != from.UID) {
			t.Errorf("%s: shared = %t", path, got)
		}
	}
}
