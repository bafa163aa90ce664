package setup

import (
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

const unlistedID = 70123

func TestServiceDoesNotRunAsAnIDWithoutAnAccount(t *testing.T) {
	top := t.TempDir()
	p := sitePlan(top)
	p.Owner, p.DropIn = userdb.ByID(unlistedID), top+"/units/bucket-relay.service.d/50-setup.conf"
	c, err := p.change()
	mustSucceed(t, err)
	if _, err := c.changedDropIns(); err == nil || !strings.Contains(err.Error(), "useradd --no-create-home --uid 70123") {
		t.Errorf("got %v, want a remedy", err)
	}
}
