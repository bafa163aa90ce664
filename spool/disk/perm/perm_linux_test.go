package perm

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

func TestRewriteKeepsLinkOwnerModeAndACL(t *testing.T) {
	dir := t.TempDir()
	path, link := filepath.Join(dir, "file"), filepath.Join(dir, "link")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(errors.Join(os.WriteFile(path, nil, 0o600), os.Chmod(path, 0o640), os.Symlink("file", link)))
	if tier.IsRoot(t) {
		must(os.Chown(path, 1234, 2345))
	}
	type access struct {
		uid, gid int
		mode     os.FileMode
	}
	read := func() (access, ACL) {
		f, err := os.Open(path)
		must(err)
		info, statErr := f.Stat()
		list, err := ReadACL(f, Access)
		must(errors.Join(statErr, err, f.Close()))
		uid, gid := IDs(info)
		return access{uid, gid, info.Mode()}, list
	}
	check := func(content string) {
		t.Helper()
		before, listBefore := read()
		must(Rewrite(link, []byte(content)))
		after, listAfter := read()
		if got, _ := os.ReadFile(path); string(got) != content || after != before || !maps.Equal(listAfter, listBefore) {
			t.Errorf("%q with %v and %v, want %q with %v and %v", got, after, listAfter, content, before, listBefore)
		}
	}
	check("without an ACL")

	list := ACL{OwningUser: Read | Write, OwningGroup: 0, Others: 0}.with(4321, Read)
	f, err := os.Open(path)
	must(err)
	err = list.write(f, Access)
	must(f.Close())
	if err == nil { // the file system has ACLs
		check("with an ACL")
	}
}

func TestHandoverFollowsNoLinkAndCanBeUndone(t *testing.T) {
	top, from := t.TempDir(), &userdb.User{UID: os.Geteuid()}
	to := from
	mustSucceed(t, os.MkdirAll(top+"/in/own", 0o700), os.Mkdir(top+"/in/third", 0o700), os.Mkdir(top+"/outside", 0o700), os.Symlink("../outside", top+"/in/link"))
	third := from.UID
	if tier.IsRoot(t) {
		to, third = &userdb.User{UID: 61001}, 61002
		mustSucceed(t, os.Chown(top+"/in/third", third, -1))
	}
	check := func(own int) {
		t.Helper()
		for name, want := range map[string]int{"in/own": own, "in/third": third, "outside": from.UID} {
			if got := OwnerOf(filepath.Join(top, name)).UID; got != want {
				t.Errorf("%s belongs to %d, want %d", name, got, want)
			}
		}
	}
	undo, err := Handover{Path: top + "/in", From: from, To: to}.Apply()
	mustSucceed(t, err)
	check(to.UID)
	mustSucceed(t, undo())
	check(from.UID)
}

func mustSucceed(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

var guest = &userdb.User{Name: "guest", UID: 4242, GID: 4242}

func TestWiderMaskGivesOthersNothing(t *testing.T) {
	limited := Subject{TagUser, 7}
	a := ACL{OwningUser: All, limited: All, OwningGroup: All, Mask: Read, Others: 0}.with(guest.UID, All)
	if a.effective(limited) != Read || a.effective(OwningGroup) != Read || a.RightsOf(guest, 0) != All {
		t.Errorf("got %v", a)
	}
}

func TestEditsReachTheKernelAndCanBeUndone(t *testing.T) {
	dir, err := os.Open(t.TempDir())
	mustSucceed(t, err)
	defer func() { _ = dir.Close() }()
	users := []*userdb.User{guest}
	for uid := range 40 { // more than the first buffer of getAttribute holds
		users = append(users, &userdb.User{UID: 5000 + uid, GID: 5000})
	}
	permitted, err := Permit(dir, ".", users, All)
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	}
	inherited, inheritErr := Inherit(dir, ".", users, false)
	mustSucceed(t, err, inheritErr)
	for _, kind := range []Kind{Access, Default} {
		if a, err := ReadACL(dir, kind); err != nil || a.RightsOf(guest, 0) != All || !HasDefaultACL(dir.Name()) {
			t.Errorf("%s: got %v, %v", kind, a, err)
		}
	}
	if again, err := Permit(dir, ".", users, All); err != nil || again.Undo != nil || len(permitted.Gained) != len(users) {
		t.Errorf("got %+v and then %+v, %v", permitted, again, err)
	}
	mustSucceed(t, inherited.Undo(), permitted.Undo())
	if a, err := ReadACL(dir, Access); err != nil || len(a) > 0 || HasDefaultACL(dir.Name()) {
		t.Errorf("after the undo: got %v, %v", a, err)
	}
}

func TestPermitSkipsLinksToTheFilesOfOthers(t *testing.T) {
	top := t.TempDir()
	mustSucceed(t, os.WriteFile(top+"/private", nil, 0o600), os.Link(top+"/private", top+"/hard"), os.WriteFile(top+"/target", nil, 0o600), os.Symlink("target", top+"/soft"))
	for _, name := range []string{"hard", "soft", "missing"} {
		mustSucceed(t, WithDir(top, func(dir *os.File) error {
			edit, err := Permit(dir, name, []*userdb.User{guest}, Read)
			if edit.Undo != nil {
				t.Errorf("%s was changed", name)
			}
			return err
		}))
	}
}

func TestAsHasOnlyTheRightsOfTheUser(t *testing.T) {
	dir := t.TempDir()
	mustSucceed(t, os.Chmod(dir, 0o700), CheckWritable(dir), CheckWritable(dir+"/missing"))
	var denied error
	err := As(guest, func() { denied = CheckWritable(dir) })
	if tier.IsRoot(t) {
		mustSucceed(t, err, CheckWritable(dir))
		err = denied
	}
	if !errors.Is(err, os.ErrPermission) {
		t.Errorf("got %v", err)
	}
}
