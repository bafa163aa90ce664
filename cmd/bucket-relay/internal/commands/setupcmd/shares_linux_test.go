package setupcmd

import (
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

func TestMissingACLsNameTheSettingOfZFSAndAnAlternative(t *testing.T) {
	node := &userdb.User{Name: "relay", UID: 999}
	for alternative, owner := range map[string]*userdb.User{"sudo chown relay": {Name: "root"}, "--user alice": {Name: "alice", UID: 1000}} {
		cause := &setup.ShareError{Dir: t.TempDir(), User: node.Name, Owner: owner, Err: syscall.EOPNOTSUPP}
		got := explainChange(cause, node).Error()
		if !strings.Contains(got, "zfs set acltype=posix") || !strings.Contains(got, alternative) {
			t.Errorf("got %q", got)
		}
	}
}
