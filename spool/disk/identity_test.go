package disk

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

func TestIdentitiesMatchUnlessAKnownPartDiffers(t *testing.T) {
	for _, c := range []struct {
		a, b Identity
		want bool
	}{
		{Identity{1, 2, 3}, Identity{1, 2, 3}, true},
		{Identity{1, 2, 3}, Identity{9, 2, 3}, false},
		{Identity{1, 2, 3}, Identity{1, 9, 3}, false},
		{Identity{1, 2, 3}, Identity{1, 2, 9}, true},
		{Identity{1, 0, 3}, Identity{1, 0, 9}, false},
		{Identity{1, 2, 3}, Identity{1, 0, 3}, true},
		{Identity{1, 2, 3}, Identity{1, 0, 0}, true},
		{Identity{1, 0, 3}, Identity{0, 0, 3}, true},
		{Identity{0, 0, 3}, Identity{0, 0, 9}, false},
	} {
		if c.a.Matches(c.b) != c.want || c.b.Matches(c.a) != c.want {
			t.Errorf("%v matches %v: want %t", c.a, c.b, c.want)
		}
	}
}

func TestIdentityFollowsAFile(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has inboxes that acknowledge processed files")
	}
	dir := t.TempDir()
	d, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = d.Close() }()
	identityAfter := func(change error, name string) Identity {
		id, err := IdentityOf(d, name)
		if err := errors.Join(change, err); err != nil {
			t.Fatal(err)
		}
		return id
	}
	a, b := filepath.Join(dir, "a"), filepath.Join(dir, "b")
	first := identityAfter(os.WriteFile(a, nil, 0o600), "a")
	changed := identityAfter(errors.Join(os.WriteFile(a, []byte("new"), 0o600), os.Chmod(a, 0o400), os.Rename(a, b)), "b")
	other := identityAfter(os.WriteFile(a, nil, 0o600), "a")
	if !first.Matches(changed) || first.Matches(other) {
		t.Errorf("%v became %v, and another file is %v", first, changed, other)
	}
}
