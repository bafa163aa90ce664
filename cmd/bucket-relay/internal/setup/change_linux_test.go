package setup

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/preflight"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// installedSite sets up a managed site whose drop-ins are in the test's directory.
func installedSite(t *testing.T) (p Plan, top string) {
	t.Helper()
	top = t.TempDir()
	token := keyring.Token{Scopes: []string{"send:tracking", "collect:truck-17"}, Made: time.Now(), Expires: time.Now().Add(time.Hour)}
	p = sitePlan(top)
	p.Token = keyring.NewRing(keyring.NewKey(time.Now())).Sign(&token, keyring.KeyID{})
	p.Management, p.DropIn = Managed, top+"/units/bucket-relay.service.d/50-setup.conf"
	mustApply(t, p)
	return p, top
}

func mustSucceed(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

func mustInspect(t *testing.T, p Plan) Installed {
	t.Helper()
	n, err := Inspect(p.ConfigFile, nil)
	mustSucceed(t, err)
	n.dropIn = p.DropIn
	return n
}

func mustAdd(t *testing.T, n Installed, a Addition) *Change {
	t.Helper()
	c, err := n.Add(a)
	mustSucceed(t, err)
	_, err = c.Apply(t.Context())
	mustSucceed(t, err)
	return c
}

func TestAddClosesAnUnusedManagedOutbox(t *testing.T) {
	p, _ := installedSite(t)
	own := []Spool{{"tracking", t.TempDir()}}
	for _, test := range []struct {
		addition Addition
		want     int
	}{{Addition{Send: own}, 1}, {Addition{Copy: own}, 1}, {Addition{Send: []Spool{{Cluster: "tracking"}}, Copy: own}, 2}} {
		c, err := mustInspect(t, p).Add(test.addition)
		mustSucceed(t, err)
		if len(c.Next.Uploaders) != test.want {
			t.Errorf("%+v: got %v", test.addition, spoolPaths(c.Next))
		}
	}
}

func TestAddKeepsTheManagedOutboxOpen(t *testing.T) {
	p, top := installedSite(t)
	mustSucceed(t, os.WriteFile(p.Outboxes()[0].Path+"/waiting", nil, 0o600))
	c := mustAdd(t, mustInspect(t, p), Addition{Send: []Spool{{"tracking", top + "/own"}}})
	if got := spoolPaths(c.Next); !slices.Contains(got, top+"/own") || !slices.Contains(got, p.Outboxes()[0].Path) {
		t.Errorf("got %v", got)
	}
	if _, err := mustInspect(t, p).Close(p.Inboxes()[0].Path); err == nil || !strings.Contains(err.Error(), "--no-collect truck-17") {
		t.Errorf("closing a managed inbox: got %v", err)
	}
}

func TestAddMovesAnInboxAndChangesOnlyTheNamedOptions(t *testing.T) {
	p, top := installedSite(t)
	options := func(names ...string) config.OptionsByCluster { return config.OptionsByCluster{"truck-17": names} }
	mustAdd(t, mustInspect(t, p), Addition{Collect: []Spool{{"truck-17", top + "/old"}}, On: options("replace", "by-sender")})
	c := mustAdd(t, mustInspect(t, p), Addition{Collect: []Spool{{"truck-17", top + "/new"}}, Off: options("replace")})
	if got := c.Next.Collectors; len(got) != 1 || got[0].Spool != top+"/new" || !got[0].BySender || got[0].OnConflict != "" {
		t.Errorf("got %+v", got)
	}
	if !strings.Contains(tree(t, top)[p.DropIn], top+"/old") {
		t.Error("the service cannot read the previous ledger")
	}
	if mustSucceed(t, c.FinishMoves()); strings.Contains(tree(t, top)[p.DropIn], top+"/old") {
		t.Error("the previous path stays open")
	}
}

func TestAllUnitsReachAnAddedDirectoryAfterARepeatedJoin(t *testing.T) {
	p, top := installedSite(t)
	mustAdd(t, mustInspect(t, p), Addition{Send: []Spool{{"more", top + "/more"}}})
	if written := mustApply(t, p).Written; len(written) > 0 {
		t.Errorf("join wrote %v", written)
	}
	for _, name := range []string{"", "-each@", "-fetch@"} {
		text := tree(t, top)[top+"/units/bucket-relay"+name+".service.d/50-setup.conf"]
		if !strings.Contains(text, top+"/more") || strings.Contains(text, p.DataDir) != (name == "") {
			t.Errorf("bucket-relay%s: got %s", name, text)
		}
	}
}

func TestUndoRestoresEverything(t *testing.T) {
	p, top := installedSite(t)
	before := tree(t, top)
	c := mustAdd(t, mustInspect(t, p), Addition{Send: []Spool{{"more", top + "/a/b"}}, Archive: new(top + "/sent")})
	if mustSucceed(t, c.Undo()); !maps.Equal(tree(t, top), before) {
		t.Errorf("got %v", tree(t, top))
	}
}

func TestAddKeepsAConcurrentEdit(t *testing.T) {
	p, top := installedSite(t)
	c, err := mustInspect(t, p).Add(Addition{Send: []Spool{{"first", top + "/first"}}})
	mustSucceed(t, err)
	mustAdd(t, mustInspect(t, p), Addition{Send: []Spool{{"second", top + "/second"}}})
	if _, err := c.Apply(t.Context()); err == nil || !strings.Contains(tree(t, top)[p.ConfigFile], "second") {
		t.Errorf("got %v", err)
	}
}

func TestAddDoesNotCreateADirectoryOfAnUnmountedDisk(t *testing.T) {
	p, top := installedSite(t)
	dir := top + "/disk/in"
	a := Addition{Collect: []Spool{{"more", dir}}}
	mustAdd(t, mustInspect(t, p), a)
	mustSucceed(t, os.Remove(dir), os.WriteFile(p.DataDir+"/directories.json", []byte(`{"directories":{"`+dir+`":{}}}`), 0o600))
	if mustAdd(t, mustInspect(t, p), a); exists(dir) {
		t.Error("the directory was created")
	}
}

func TestDefaultDirOfAnOrdinaryUser(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	want := "~/relay"
	if os.Geteuid() == 0 || nearestOwner(ServiceDir).UID == os.Geteuid() {
		want = ServiceDir
	}
	if got := DefaultDir("/elsewhere/relay.yaml"); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// fakeAccount makes the name service list one user, whose primary group is users.
func fakeAccount(t *testing.T, uid int, shell string) {
	t.Helper()
	bin := t.TempDir()
	t.Setenv("PATH", bin)
	script := fmt.Sprintf("#!/bin/sh\ncase $1:$2 in passwd:dana | passwd:%d) echo 'dana:*:%[1]d:100::/:%s' ;; *) exit 2 ;; esac\n", uid, shell)
	mustSucceed(t, os.WriteFile(bin+"/getent", []byte(script), 0o700))
}

func TestOnlyANewSiteRunsAsThePersonWhoOwnsItsDirectories(t *testing.T) {
	if !tier.IsRoot(t) {
		return
	}
	t.Setenv("SUDO_USER", "")
	for name, c := range map[string]struct {
		uid    int
		shell  string
		change func(*Plan)
		want   bool
	}{
		"person":          {61001, "/bin/sh", func(*Plan) {}, true},
		"system account":  {871, "/bin/sh", func(*Plan) {}, false},
		"no login shell":  {61001, "/usr/sbin/nologin", func(*Plan) {}, false},
		"member":          {61001, "/bin/sh", func(p *Plan) { p.Token, p.Keys = "", "key" }, false},
		"two owners":      {61001, "/bin/sh", func(p *Plan) { p.SendDirs = append(p.SendDirs, Spool{"tracking", "/"}) }, false},
		"configured node": {61001, "/bin/sh", func(p *Plan) { mustApply(t, *p) }, false},
	} {
		fakeAccount(t, c.uid, c.shell)
		p, dir := sitePlan(t.TempDir()), t.TempDir()
		p.Collect, p.SendDirs = nil, []Spool{{"tracking", dir}}
		mustSucceed(t, os.Chown(dir, c.uid, -1))
		c.change(&p)
		if got := p.DefaultOwner(true); (got != nil) != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestRootSharesNoPathThatAnotherUserHasConfigured(t *testing.T) {
	p, _ := installedSite(t)
	isRoot := tier.IsRoot(t)
	if isRoot {
		mustSucceed(t, os.Chown(p.ConfigFile, 61001, -1))
	}
	c, err := mustInspect(t, p).Add(Addition{Send: []Spool{{Cluster: "tracking"}}})
	if mustSucceed(t, err); (len(c.shared) == 0) != isRoot {
		t.Errorf("got %v", c.shared)
	}
}

func TestAddKeepsTheUser(t *testing.T) {
	top := t.TempDir()
	p := sitePlan(top)
	p.Send, p.Collect = nil, nil
	if mustApply(t, p); tier.IsRoot(t) {
		mustSucceed(t, os.Chown(top, 65534, -1)) // nobody
	}
	for _, file := range []string{"bucket-relay.service", "50-setup.conf"} {
		n := mustInspect(t, p)
		n.Owner, n.Unit = &userdb.User{Name: service.User, UID: 61002}, &service.Unit{UserFile: file}
		c, err := n.Add(Addition{Send: []Spool{{"files", top + "/out"}}})
		if mustSucceed(t, err); c.NewOwner != nil {
			t.Errorf("user from %s: got %v", file, c.NewOwner)
		}
	}
}

func TestCloseRemovesAnUnusableDirectory(t *testing.T) {
	p, top := installedSite(t)
	mustAdd(t, mustInspect(t, p), Addition{Send: []Spool{{"more", top + "/more"}}})
	mustSucceed(t, os.Remove(top+"/more"), os.WriteFile(top+"/more", nil, 0o600))
	c, err := mustInspect(t, p).Close(top + "/more")
	if mustSucceed(t, err); len(c.Next.ListedUploaders()) > 0 {
		t.Errorf("got %+v", c.Next.Uploaders)
	}
}

func TestCloseReturnsTheRemovedSettings(t *testing.T) {
	p, top := installedSite(t)
	mustAdd(t, mustInspect(t, p), Addition{Send: []Spool{{"one", top + "/one"}, {"two", top + "/two"}}, Archive: new(top + "/sent")})
	c, err := mustInspect(t, p).Close(top + "/one")
	mustSucceed(t, err)
	if got := c.Edits[0].Removed; len(got) != 3 || !strings.Contains(got[0], "/one") || !strings.Contains(got[2], "/sent") {
		t.Errorf("got %q", got)
	}
}

func TestOperatorCanUseADirectoryThatJoinCreates(t *testing.T) {
	t.Setenv("SUDO_USER", "61002")
	top := t.TempDir()
	p := sitePlan(top)
	p.SendDirs, p.Owner = []Spool{{"tracking", top + "/A"}}, perm.OwnerOf(top)
	grants := mustApply(t, p).Grants
	if !slices.ContainsFunc(grants, func(g Grant) bool { return g.Path == top+"/A" && g.User == userdb.Operator().Name }) {
		t.Errorf("got %v", grants)
	}
}

// mustMakeUnsafe makes the node reject a directory as an inbox.
func mustMakeUnsafe(t *testing.T, dir string) {
	t.Helper()
	mustSucceed(t, os.MkdirAll(dir+"/.relay", 0o750), os.Chmod(dir+"/.relay", 0o777))
}

func wantRejection(t *testing.T, err error, text string) {
	t.Helper()
	if _, ok := errors.AsType[config.Problems](err); !ok || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want a problem with %q", err, text)
	}
}

func TestNewNodeRejectsAnInboxThatFailsTheProbes(t *testing.T) {
	top := t.TempDir()
	p := sitePlan(top)
	mustMakeUnsafe(t, p.Inboxes()[0].Path)
	before := tree(t, top)
	_, err := p.Apply(t.Context())
	wantRejection(t, err, "is world-writable; chmod o-w "+p.Inboxes()[0].Path+"/.relay")
	if after := tree(t, top); !maps.Equal(before, after) {
		t.Errorf("the rejected plan has left %v", after)
	}
}

func TestAddProbesOnlyItsOwnDirectories(t *testing.T) {
	p, top := installedSite(t)
	mustMakeUnsafe(t, top+"/unsafe")
	c, err := mustInspect(t, p).Add(Addition{Collect: []Spool{{"truck-17", top + "/unsafe"}}})
	mustSucceed(t, err)
	_, err = c.Apply(t.Context())
	wantRejection(t, err, "the node cannot use the inbox "+top+"/unsafe")

	mustMakeUnsafe(t, p.Inboxes()[0].Path)
	c = mustAdd(t, mustInspect(t, p), Addition{Send: []Spool{{"tracking", top + "/own"}}})
	wantRejection(t, preflight.Check{Config: c.Next}.Problems(t.Context()), "the node cannot use the inbox "+p.Inboxes()[0].Path)
}

func TestProbesRunAsTheUserOfTheNode(t *testing.T) {
	p, _ := installedSite(t)
	check := preflight.Check{Config: mustInspect(t, p).Config}
	inbox := &check.Config.Collectors[0]
	inbox.FileGroup = "4343"
	if tier.IsRoot(t) { // root itself may assign any group
		check.User = guest
		mustSucceed(t, os.Chown(inbox.Spool, guest.UID, guest.GID))
	}
	isInbox := func(probe config.SpoolProbe) bool { return probe.Dir == inbox.Spool }
	wantRejection(t, check.ProbeSpools(isInbox), "add the node's user to the group")

	change := &Change{Next: check.Config, dirs: []newDir{{path: inbox.Spool}}}
	if err := change.probeSpools(t.Context(), &installer{owner: check.User}); err != nil {
		t.Errorf("set-up rejects a group that the user can still join: %v", err)
	}
}

func TestUnwritableInboxIsAnErrorOnlyIfTheNodeStarts(t *testing.T) {
	for _, starts := range []bool{false, true} {
		p, _ := installedSite(t)
		p.Starts = starts
		c, err := p.change()
		mustSucceed(t, err, os.Chmod(p.Inboxes()[0].Path, 0o555))
		c.Next = mustInspect(t, p).Config
		in := &installer{}
		if tier.IsRoot(t) { // root itself may write anywhere
			in.owner = guest
		}
		if err := c.probeSpools(t.Context(), in); (err != nil) != starts {
			t.Errorf("with --start=%t: %v", starts, err)
		}
	}
}
