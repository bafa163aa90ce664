package systemtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// The tests in this file combine the command work with 0.10.0, the last release without it.

func TestReleasedMemberIsNamedByAnInvitationForWorkers(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	t.Parallel()
	f := configureFarm(t)
	old := f.member("attic")
	old.bin = ninthRelease.binary(t)
	withKey(f.key, old)
	f.hub.startReady()
	joinVia(f.hub, old)
	old.startReady()
	f.hub.awaitAlive(2)
	for at, want := range map[*node]string{f.hub: "first upgrade attic", old: "the member attic runs version"} {
		text, err := at.cli("invite", "farm", "--work", "work", "--send", "done")
		if err == nil || !strings.Contains(text, want) {
			t.Errorf("at %s: %v, want %q\n%s", at.name, err, want, text)
		}
	}

	old.stop()
	old.bin = ""
	old.startReady()
	f.invite()
	f.startWorker(copyJob...)
	f.submit("job")
	f.awaitResults("job")
}

// The worker accepts only a few files at a time, and the sender knows nothing of that limit.
func TestReleasedSenderDeliversEveryFileToALimitedWorker(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	t.Parallel()
	c, origin := newPoolChain(t, "1s")
	origin.bin = ninthRelease.binary(t)
	const limit = 3
	worker := c.add(c.node("worker", c.inbox("worker", "work", asWorker, fmt.Sprint("max_unfinished: ", limit))), origin)
	c.bootNodes(worker, origin)
	files := c.produce(4 * limit)
	worker.awaitUnread()
	origin.out.awaitClaimed(len(files))
	if unread := worker.unread(); len(unread) > limit {
		t.Errorf("the worker has the files %v", unread)
	}
	worker.startConsumer()
	worker.awaitRuns(files)
	c.check()
	c.checkNoRepeat(files)
	if dead := origin.out.dead(); len(dead) > 0 {
		t.Errorf("the sender has the dead letters %v", dead)
	}
}

func TestReleasedJoinRejectsAnInvitationForWorkers(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	t.Parallel()
	released := ninthRelease.binary(t)
	f := newFarm(t)
	dir := t.TempDir()
	join := exec.CommandContext(t.Context(), released, "join", f.invitation,
		"--config", filepath.Join(dir, "relay.yaml"), "--dir", dir, "--data-dir", filepath.Join(dir, "data"), "--http", "127.0.0.1:0")
	text, err := join.CombinedOutput()
	if err == nil || !strings.Contains(string(text), "comes from a newer version") {
		t.Errorf("join: %v\n%s", err, text)
	}
	if written, err := os.ReadDir(dir); err != nil || len(written) > 0 {
		t.Errorf("join has written %v, %v", written, err)
	}
	f.wantNoTrace()
}
