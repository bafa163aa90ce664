package sending

import (
	"fmt"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func TestFileThatExceedsTheDiskSuggestsAnotherStagingArea(t *testing.T) {
	t.Parallel()
	steps := unclaimedSteps{isCopied: true, cluster: "files", path: "/srv/A"}
	remedy := fmt.Sprint(steps.copiedRemedy(intake.Reason{Code: intake.CodeNoSpace}))
	if !strings.Contains(remedy, "--copy 'files=/srv/A' --staging DIRECTORY") {
		t.Errorf("got %s", remedy)
	}
}

func TestSlowMoveFailsNeitherReloadNorWait(t *testing.T) {
	t.Parallel()
	o, r := mustStart(t)
	next := r.cfg
	next.Copy = t.TempDir()
	next.Spool = t.TempDir()
	d := o.dirs.ensureCurrentAt(next.Spool)
	d.attempt = &attempt{isMove: true, done: make(chan struct{})}
	defer func() { d.attempt = nil }()
	if done := o.Reload([]config.Uploader{next}, func() {}); len(done.Retried) > 0 || len(done.Left) != 1 {
		t.Errorf("got %+v", done)
	}
	former := o.dirs.currentAt(r.cfg.Spool)
	former.record.Copy = next.Copy
	o.dirs.countLeftovers()
	former.left.Files = 1
	if spools, err := o.selectSpools(nil); err != nil || len(spools) != 1 {
		t.Errorf("the wait covers %v, %v", spools, err)
	}
}
