package setup

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

var guest = &Owner{Name: "guest", UID: 4242, GID: 4242}

func mustReadACL(t *testing.T, path, attribute string) (a acl) {
	t.Helper()
	read := func(f *os.File, info fs.FileInfo) (err error) {
		if a, err = readACL(f, attribute); attribute == accessACL {
			a, err = readAccessACL(f, info)
		}
		return err
	}
	if err := withDir(filepath.Dir(path), func(dir *os.File) error { return withEntry(dir, filepath.Base(path), read) }); err != nil {
		t.Fatal(err)
	}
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
	for name, want := range map[string]permission{
		"..": maySearch, ".": mayAll, "sub": mayAll, "old": mayRead, "sub/old": mayRead, "new": 6, stageDir + "/new": 6,
		".hidden": 0, ".relay": 0, "../../" + filepath.Base(outside): 0,
	} {
		a := mustReadACL(t, filepath.Join(dir, name), accessACL)
		if a.permissionsOf(guest, 0) != want || a.effective(owningGroup) != 0 || a[others] != 0 {
			t.Errorf("%s has the ACL %v; want %o for the guest and nothing for others", name, a, want)
		}
	}
	if grants, err := Share(guest, dir); err != nil || len(grants) > 0 {
		t.Errorf("a second run changed %v, %v", grants, err)
	}
}

func TestShareGivesTheOwnerOnlyTheFilesOfOthers(t *testing.T) {
	dir, outside := privateTree(t)
	if grants, err := Share(OwnerOf(dir), dir); err != nil || len(grants) > 0 {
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
	for name, want := range map[string]permission{"old": mayRead, "sub": mayAll, "sub/old": mayRead, ".hidden": 0, "hard": 0} {
		if a := mustReadACL(t, filepath.Join(dir, name), accessACL); a.permissionsOf(guest, 0) != want {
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
	const mayList = mayRead | maySearch
	for name, want := range map[string]permission{
		".relay": mayList, ".relay/queues": mayList, ".relay/queues/old@1": mayList, ".relay/dead/new@1": mayList,
		".fetch": mayAll, ".fetch/1": mayAll, ".fetch/1/versions": mayRead | mayWrite,
	} {
		if a := mustReadACL(t, filepath.Join(dir, name), accessACL); a.permissionsOf(guest, 0) != want || a[others] != 0 {
			t.Errorf("%s has the ACL %v; want %o for the guest and nothing for others", name, a, want)
		}
	}
	if grants, err := Share(guest, dir); err != nil || len(grants) > 0 {
		t.Errorf("a second run changed %v, %v", grants, err)
	}
}

func TestFailedShareChangesNothing(t *testing.T) {
	dir, _ := privateTree(t)
	before := mustReadACL(t, dir, accessACL)
	_, err := Share(guest, dir, filepath.Join(dir, "missing"))
	if _, ok := errors.AsType[*ShareError](err); !ok {
		t.Errorf("got %v", err)
	}
	if access, inherited := mustReadACL(t, dir, accessACL), mustReadACL(t, dir, defaultACL); !maps.Equal(access, before) || len(inherited) > 0 {
		t.Errorf("the ACLs are %v and %v", access, inherited)
	}
}

func TestWiderMaskGivesOthersNothing(t *testing.T) {
	limited := subject{tagUser, 7}
	a := acl{owningUser: mayAll, limited: mayAll, owningGroup: mayAll, mask: mayRead, others: 0}.with(guest.UID, mayAll)
	if a.effective(limited) != mayRead || a.effective(owningGroup) != mayRead || a.permissionsOf(guest, 0) != mayAll {
		t.Errorf("got %v", a)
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
