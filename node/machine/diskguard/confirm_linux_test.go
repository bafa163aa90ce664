package diskguard

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

func TestConfirmationBelongsToTheNodesUser(t *testing.T) {
	dir, user := t.TempDir(), os.Geteuid()
	if tier.IsRoot(t) {
		user = 4711
	}
	relay := filepath.Join(dir, ".relay")
	var st syscall.Stat_t
	err := errors.Join(os.Mkdir(relay, 0o700), os.Chown(relay, user, -1), Confirm(dir), syscall.Stat(filepath.Join(dir, confirmationFile), &st))
	if err != nil || int(st.Uid) != user {
		t.Errorf("the owner is %d, want %d: %v", st.Uid, user, err)
	}
}
