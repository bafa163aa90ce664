package disk

import (
	"errors"
	"io/fs"
	"os"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

func TestReaderOfAllFilesFollowsNoLinkOfAUser(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	top := t.TempDir()
	err := errors.Join(os.MkdirAll(top+"/private/sub", 0o700), os.WriteFile(top+"/private/secret", nil, 0o600),
		os.Symlink("private", top+"/link"), os.Lchown(top+"/link", 70001, 70001))
	if err != nil {
		t.Fatal(err)
	}
	err = perm.AsReader(&userdb.User{UID: 70002, GID: 70002}, func() {
		if err := perm.CheckReadable(top + "/private/secret"); err != nil {
			t.Error(err)
		}
		for _, path := range []string{"/link", "/link/sub"} {
			_, err := Open(top + path)
			if _, isRejected := errors.AsType[*safepath.LinkError](err); !isRejected {
				t.Errorf("%s: got %v, want a rejected link", path, err)
			}
		}
	})
	if errors.Is(err, fs.ErrPermission) {
		t.Skip("needs CAP_DAC_READ_SEARCH")
	} else if err != nil {
		t.Fatal(err)
	}
}

func TestDirOpensOnlyItsOwnEntries(t *testing.T) {
	top := t.TempDir()
	err := errors.Join(os.Mkdir(top+"/out", 0o700), os.WriteFile(top+"/secret", nil, 0o600), os.Symlink("..", top+"/out/link"))
	d, openErr := Open(top + "/out")
	if err := errors.Join(err, openErr); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = d.Close() }() // only read
	for _, name := range []string{"..", "../secret", "link/secret", top + "/secret"} {
		_, fileErr := d.Open(name)
		_, dirErr := d.Sub(name, false)
		if !errors.Is(fileErr, fs.ErrInvalid) || !errors.Is(dirErr, fs.ErrInvalid) {
			t.Errorf("%s: got %v and %v", name, fileErr, dirErr)
		}
	}
}
