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

// The tests in this file combine the command work with the releases. Version 0.10.0 is the last one without it.

func TestReleasedAndCurrentWorkerAndSender(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	t.Parallel()
	for name, useRelease := range map[string]func(f *farm, bin string){
		"worker": func(f *farm, bin string) { f.workerBin = bin },
		"sender": func(f *farm, bin string) { f.hub.bin = bin },
	} {
		t.Run(name, func(t *testing.T) {
			forEachReleaseSince(t, tenthRelease, func(t *testing.T, rel release) {
				f := configureFarm(t)
				useRelease(f, rel.binary(t))
				checkMixedFarm(t, f)
			})
		})
	}
}

// checkMixedFarm lets jobs succeed, retries a failed job, and stops the worker during a job.
func checkMixedFarm(t *testing.T, f *farm) {
	const script = `case $RELAY_NAME in
invalid) [ -e "$0/corrected" ] || { echo "no such codec" >&2; exit 65; } ;;
slow) echo begun; exec sleep 600 ;;
esac
cp "$1" "$2.out"`
	f.hub.startReady()
	f.invite()
	f.mustRun("clusters", "set", "work", "--failover-after", "never") // only the worker's departure can move a job
	worker := f.startWorker("--grace", "100ms", "--", "sh", "-c", script, f.dir, "{}", "{result}")
	f.submit("a", "b", "c")
	f.awaitResults("a", "b", "c")

	f.submit("invalid")
	f.hub.awaitMatch("dead ls --workers", "invalid", "no such codec")
	f.writeFile(filepath.Join(f.dir, "corrected"), "")
	f.mustRun("dead", "retry", "--workers", "--all")
	f.awaitResults("invalid")

	f.submit("slow", "waiting")
	worker.awaitOutput("begun")
	worker.stop()
	f.wantNoTrace()
	next := f.startWorker(copyJob...)
	f.awaitResults("slow", "waiting")
	next.stop()
	f.wantNoTrace()
	f.wantOnlyResults("a.out", "b.out", "c.out", "invalid.out", "slow.out", "waiting.out")
}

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
