//go:build unix

package setupcmd

import (
	"io/fs"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

func TestSquashRemedyNamesTheCauseAndTheOwner(t *testing.T) {
	got := squashRemedy("/mnt/my lab", &userdb.User{Name: "alice", UID: 1000})
	for _, want := range []string{"(root_squash)", "--user alice", "chmod o+rx '/mnt/my lab'"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing in %q", want, got)
		}
	}
}

func TestRootIsNotAskedToUseSudo(t *testing.T) {
	err := explainSetup(fs.ErrPermission, setup.Plan{})
	if strings.Contains(err.Error(), "sudo") == service.IsAdmin() {
		t.Errorf("got %v", err)
	}
}
