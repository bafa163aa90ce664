package setup

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/config/preflight"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// A user who was granted the parent can use the outbox of a later cluster.
func TestLaterOutboxInheritsAGrant(t *testing.T) {
	p := sitePlan(t.TempDir())
	p.Management = Managed
	cfg := mustApply(t, p).Config
	user := &userdb.User{Name: "alice", UID: os.Geteuid() + 12345}
	if _, err := Share(user, p.ManagedParents()...); errors.Is(err, errors.ErrUnsupported) || errors.Is(err, fs.ErrPermission) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	preflight.CreateManaged(cfg.WithRights(keyring.Token{ID: "1", Scopes: []string{"send:later"}}))
	later, err := os.Open(filepath.Join(p.Dir, "out", "later"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = later.Close() }()
	if a, err := perm.ReadACL(later, perm.Access); err != nil || a.RightsOf(user, 0) != perm.All {
		t.Errorf("got %v, %v", a, err)
	}
}
