package setup

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

var guest = &userdb.User{Name: "guest", UID: 4242, GID: 4242}

func mustReadACL(t *testing.T, path string, kind perm.Kind) perm.ACL {
	t.Helper()
	f, err := os.Open(path)
	mustSucceed(t, err)
	info, err := f.Stat()
	mustSucceed(t, err)
	a, err := perm.ReadACL(f, kind)
	if kind == perm.Access {
		a, err = perm.ReadAccess(f, info.Mode())
	}
	mustSucceed(t, err, f.Close())
	return a
}

// privateTree returns a directory with private files, and a file outside it. The directory's parents
// outside the test's own are public, so that sharing does not change them.
func privateTree(t *testing.T) (dir, outside string) {
	t.Helper()
	t.Setenv("TMPDIR", "/tmp")
	t.Setenv("GOTMPDIR", "")
	top := t.TempDir()
	dir, outside = filepath.Join(top, "home", "out"), filepath.Join(top, "outside")
	err := errors.Join(os.MkdirAll(filepath.Join(dir, "sub"), 0o700), os.MkdirAll(filepath.Join(dir, stageDir), 0o700), os.Symlink(outside, filepath.Join(dir, "link")))
	for _, path := range []string{outside, filepath.Join(dir, "old"), filepath.Join(dir, ".hidden"), filepath.Join(dir, "sub", "old")} {
		err = errors.Join(err, os.WriteFile(path, nil, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir, outside
}

func TestShareGivesAccessToOneUser(t *testing.T) {
	dir, outside := privateTree(t)
	if _, err := Share(guest, dir); errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"new", stageDir + "/new"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o666); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]perm.Rights{
		"..": perm.Search, ".": perm.All, "sub": perm.All, "old": perm.Read, "sub/old": perm.Read, "new": 6, stageDir + "/new": 6,
		".hidden": 0, ".relay": 0, "../../" + filepath.Base(outside): 0,
	} {
		a := mustReadACL(t, filepath.Join(dir, name), perm.Access)
		if a.RightsOf(guest, 0) != want || a.RightsOf(&userdb.User{UID: 4343}, 0) != 0 || a[perm.Others] != 0 {
			t.Errorf("%s has the ACL %v; want %o for the guest and nothing for others", name, a, want)
		}
	}
	if grants, err := Share(guest, dir); err != nil || len(grants) > 0 {
		t.Errorf("a second run changed %v, %v", grants, err)
	}
}

func TestShareIncludesTheHiddenFilesOfATree(t *testing.T) {
	dir, _ := privateTree(t)
	nodetest.MustWrite(t, filepath.Join(dir, ".relay", spool.TreeFlag), "")
	if _, err := Share(guest, dir); errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]perm.Rights{".hidden": perm.Read, ".relay": 0} {
		if a := mustReadACL(t, filepath.Join(dir, name), perm.Access); a.RightsOf(guest, 0) != want {
			t.Errorf("%s has the ACL %v; want %o for the guest", name, a, want)
		}
	}
}

func TestShareGivesTheOwnerOnlyTheFilesOfOthers(t *testing.T) {
	dir, outside := privateTree(t)
	if grants, err := Share(perm.OwnerOf(dir), dir); err != nil || len(grants) > 0 {
		t.Errorf("the owner of all files got %v, %v", grants, err)
	}
	if !tier.IsRoot(t) {
		return
	}
	if err := errors.Join(os.Chown(dir, guest.UID, guest.GID), os.Link(outside, filepath.Join(dir, "hard"))); err != nil {
		t.Fatal(err)
	}
	if _, err := Share(guest, dir); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]perm.Rights{"old": perm.Read, "sub": perm.All, "sub/old": perm.Read, ".hidden": 0, "hard": 0} {
		if a := mustReadACL(t, filepath.Join(dir, name), perm.Access); a.RightsOf(guest, 0) != want {
			t.Errorf("%s has the ACL %v; want %o for the owner of the directory", name, a, want)
		}
	}
}

func TestShareLetsAUserFetchAndDelete(t *testing.T) {
	dir, _ := privateTree(t)
	mkdir := func(name string) error { return os.MkdirAll(filepath.Join(dir, name), 0o750) }
	if err := errors.Join(mkdir(".relay/queues/old@1"), mkdir(".relay/dead"), mkdir(".fetch/1"), os.WriteFile(filepath.Join(dir, ".fetch/1/versions"), nil, 0o640)); err != nil {
		t.Fatal(err)
	}
	if _, err := Share(guest, dir); errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	} else if err := errors.Join(err, mkdir(".relay/dead/new@1")); err != nil {
		t.Fatal(err)
	}
	const mayList = perm.Read | perm.Search
	for name, want := range map[string]perm.Rights{
		".relay": mayList, ".relay/queues": mayList, ".relay/queues/old@1": mayList, ".relay/dead/new@1": mayList,
		".fetch": perm.All, ".fetch/1": perm.All, ".fetch/1/versions": perm.Read | perm.Write,
	} {
		if a := mustReadACL(t, filepath.Join(dir, name), perm.Access); a.RightsOf(guest, 0) != want || a[perm.Others] != 0 {
			t.Errorf("%s has the ACL %v; want %o for the guest and nothing for others", name, a, want)
		}
	}
	if grants, err := Share(guest, dir); err != nil || len(grants) > 0 {
		t.Errorf("a second run changed %v, %v", grants, err)
	}
}

func TestFailedShareChangesNothing(t *testing.T) {
	dir, _ := privateTree(t)
	before := mustReadACL(t, dir, perm.Access)
	_, err := Share(guest, dir, filepath.Join(dir, "missing"))
	if _, ok := errors.AsType[*ShareError](err); !ok {
		t.Errorf("got %v", err)
	}
	if access, inherited := mustReadACL(t, dir, perm.Access), mustReadACL(t, dir, perm.Default); !maps.Equal(access, before) || len(inherited) > 0 {
		t.Errorf("the ACLs are %v and %v", access, inherited)
	}
}

func TestResolveDirFollowsLinks(t *testing.T) {
	top, err := filepath.EvalSymlinks(t.TempDir())
	if err := errors.Join(err, os.Symlink(top, top+"/link"), os.Symlink(top+"/missing", top+"/dangling")); err != nil {
		t.Fatal(err)
	}
	nodetest.MustWrite(t, top+"/file", "")
	if got, err := ResolveDir(top + "/link/new/dir"); got != top+"/new/dir" || err != nil {
		t.Errorf("got %s, %v", got, err)
	}
	for _, name := range []string{"file", "file/dir", "dangling", "a\nUser=root"} {
		if got, err := ResolveDir(top + "/" + name); err == nil {
			t.Errorf("%q was accepted as %s", name, got)
		}
	}
}
