//go:build unix

package connectorcmd

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/instance"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
)

func TestServiceForAShareNeedsTheMountButNotTheInbox(t *testing.T) {
	var p instance.Plan
	cfg := each.Config{Inbox: setup.ServiceDir + "/in/" + t.Name(), Out: t.TempDir(), Share: true}
	if _, err := openInbox(&p, &cfg); err != nil || len(p.Notes) != 1 {
		t.Errorf("a missing inbox: %v, notes %q", err, p.Notes)
	}
	if _, err := openOut(&p, &cfg); err == nil || len(p.Settings.Writable) > 0 {
		t.Errorf("a bare mount point: %v, opened %q", err, p.Settings.Writable)
	}
}
