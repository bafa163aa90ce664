package setup

import (
	"strings"
	"testing"
)

const unlistedID = 70123

func TestServiceDoesNotRunAsAnIDWithoutAnAccount(t *testing.T) {
	top := t.TempDir()
	p := sitePlan(top)
	p.Owner, p.DropIn = ownerByID(unlistedID), top+"/units/bucket-relay.service.d/50-setup.conf"
	if p.Owner.ForService() != nil || ownerByID(0).ForService() == nil {
		t.Error("ForService does not distinguish users with an account")
	}
	if _, err := p.changedDropIns(); err == nil || !strings.Contains(err.Error(), "useradd --no-create-home --uid 70123") {
		t.Errorf("got %v, want a remedy", err)
	}
}
