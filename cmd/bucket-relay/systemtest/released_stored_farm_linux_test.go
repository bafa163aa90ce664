package systemtest

import (
	"encoding/base64"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// This file has the part of an archive that is about the command work: a sender with retained jobs, and the directory
// of a killed worker.

const (
	// releasedWorkersDir is the archive's parent directory of the worker's directory.
	releasedWorkersDir = "workers"
	releasedWorker     = releasedWorkersDir + "/bucket-relay-work-*"
	releasedJournal    = releasedWorker + "/jobs/.relay/each"
)

var archivedFarm = map[string]int{
	"out-farmer/.relay/queues/*/*":                    6, // retained
	releasedWorker + "/token":                         1,
	releasedWorker + "/data/node.json":                1,
	releasedWorker + "/jobs/unread":                   1,
	releasedWorker + "/jobs/.relay/subdirectories":    1,
	releasedJournal + "/try/1/*/running":              1,
	releasedJournal + "/later/*/later":                1,
	releasedWorker + "/results/.each/*/*.results/*":   1,
	releasedWorker + "/results/.each/*/*.more/*":      1,
	releasedWorker + "/results/.relay/queues/*/*.un*": 2,
}

var archivedFarmTexts = map[string][]string{
	releasedHubDir + "/farm.invite":      {keyring.InvitationPrefix + "3:"},
	"data-farmer/sites.json":             {`"worker_of"`, `"fixed_options"`, `"jobs"`},
	"data-farmer/former-collectors.json": {`"worker"`},
	releasedJournal + "/served":          {`"slots"`, `"sends_errors"`, `"since"`, `"reason"`},
	releasedJournal + "/outputs":         {`"plan"`, `"unsent.log"`},
}

// archivedFailures returns the texts of the farm's two failed jobs, by the place where a release has stored them.
func archivedFailures(rel release) map[string][]string {
	texts := []string{"no such codec", "no-output"}
	if rel.isBefore("0.12.0") {
		return map[string][]string{releasedJournal + "/dead/*-why.*": texts}
	}
	return map[string][]string{"out-farmer/.relay/jobs/*": texts}
}

// releasedJob is the command that the release's worker has run. It leaves each job in another state.
const releasedJob = `case $RELAY_NAME in
dead) echo "no such codec" >&2; exit 65 ;;
empty) exit 0 ;;
later) exit 75 ;;
unsent) echo converted >"$1.log" ;;
running) echo partial >"$1.out"; echo begun; exec sleep 30 ;;
esac
cp "$0" "$1.out"`

// releasedFarm configures the farm in the archive. One worker has finished the job "first" and has left. A second worker
// was killed after the hub had stopped. It has these jobs, which the hub retains:
//
//	dead     has failed with an error text
//	empty    has failed, because it had no result
//	unsent   has two results that wait for the hub's paused inbox
//	later    awaits a retry
//	running  has written a part of its result
//	unread   waits in the inbox
func (w *world) releasedFarm() *farm {
	secrets := w.mkdir(releasedHubDir)
	f := &farm{
		world:      w,
		key:        filepath.Join(secrets, "farmer.key"),
		jobs:       w.outbox("farmer", "work"),
		results:    w.netInbox("farmer", "done"),
		invitation: filepath.Join(secrets, "farm.invite"),
		scratch:    w.mkdir(releasedWorkersDir),
	}
	f.hub = w.member("farmer", f.jobs, f.results)
	withKey(f.key, f.hub)
	return f
}

// startReleasedHub starts the hub with the release's program, and invites workers.
func (f *farm) startReleasedHub() {
	f.writeFile(f.key, f.mustRunRelease("key", "new"))
	f.hub.bin, f.workerBin = previousBinary(f.t), previousBinary(f.t)
	f.hub.startReady()
	archived := f.invitation
	f.invite("--expires", "3650d") // when the invitation expires, write the archive again
	f.writeFile(archived, mustRead(f.t, f.invitation))
	f.mustRun("clusters", "set", "work", "--failover-after", "never") // the worker stays in the table on every date
}

func makeReleasedFarm(w *world) {
	f := w.releasedFarm()
	f.startReleasedHub()
	departed := f.startWorker(copyJob...)
	f.submit("first")
	f.awaitResults("first")
	departed.stop()

	f.mustRun("pause", "collector", "farmer")
	worker := f.startWorker("--tries", "1", "--", "sh", "-c", releasedJob, "{}", "{result}")
	for _, job := range []string{"dead", "empty", "unsent", "later"} { // one at a time, so that they run in this order
		f.submit(job)
		worker.awaitOutput(job + ": ")
	}
	f.submit("running")
	worker.awaitOutput("begun")
	f.submit("unread")
	f.hub.awaitMatch("spools", `6 (delivered and not processed|retained).* 2 failed`)
	f.hub.awaitSite(f.workerName(), "a worker", hasWork)
	served := filepath.Join(f.workerDirs()[0], "jobs", ".relay", "each", "served")
	nodetest.Within(w.t, waitLimit, "the streak of failures", func() (bool, string) {
		tally := mustRead(w.t, served)
		return strings.Contains(tally, `"reason"`), tally
	})
	f.hub.stop()
	worker.kill()
}

// workerName returns the name of the node in the only worker's directory.
func (f *farm) workerName() string {
	f.t.Helper()
	_, rest, _ := strings.Cut(mustRead(f.t, filepath.Join(f.workerDirs()[0], "data", "node.json")), `"name": "`)
	name, _, _ := strings.Cut(rest, `"`)
	return name
}

// openReleasedFarm unpacks the farm that configure describes.
func openReleasedFarm(t *testing.T, rel release, configure func(*world) *farm) *farm {
	f := configure(newWorld(t))
	unpackReleased(t, rel, f.dir)
	f.restoreTags()
	f.renameJobRecords(f.jobs)
	dir := f.workerDirs()[0]
	if err := os.Chmod(dir, 0o700); err != nil { // a worker resumes only a private directory
		t.Fatal(err)
	}
	f.expireCertificate(filepath.Join(dir, "data"))
	f.redirectInvitation()
	return f
}

// redirectInvitation replaces the servers in the invitation with the hub's address, which differs in each test.
func (f *farm) redirectInvitation() {
	f.t.Helper()
	header, payload, _ := strings.Cut(strings.TrimSpace(mustRead(f.t, f.invitation)), ":")
	object, err := base64.RawURLEncoding.DecodeString(payload)
	if err != nil {
		f.t.Fatal(err)
	}
	var fields map[string]any
	if err := json.Unmarshal(object, &fields); err != nil {
		f.t.Fatal(err)
	}
	fields["servers"] = []string{strings.Replace(f.hub.admin, "http://", "https://", 1)}
	delete(fields, "crc32")
	object, err = json.Marshal(fields)
	if err != nil {
		f.t.Fatal(err)
	}
	f.writeFile(f.invitation, keyring.InvitationText(strings.TrimPrefix(header, keyring.InvitationPrefix), object))
}

// The current version runs each unfinished job once, and a failed job only after a retry. It sends the stored results.
func TestReleasedWorkerDirectoryIsResumed(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleaseSince(t, "0.11.0", func(t *testing.T, rel release) {
		f := openReleasedFarm(t, rel, (*world).releasedFarm)
		runLog := filepath.Join(f.dir, "runs")
		f.writeFile(runLog, "")
		awaitRuns := (&releasedChain{world: f.world, runLog: runLog}).awaitRuns
		f.hub.startReady()
		worker := f.startWorker("--", "sh", "-c", `echo "$RELAY_NAME" >>"$0"; cp "$1" "$2.out"`, runLog, "{}", "{result}")
		if !strings.Contains(worker.output(), "resuming the directory") {
			t.Fatal(worker.tail())
		}
		f.hub.awaitMatch("dead ls --workers", "no such codec", "left no file")
		awaitRuns("later", "running", "unread")
		f.jobs.awaitClaimed(6) // no result has arrived

		f.mustRun("resume", "collector", "farmer")
		f.jobs.awaitClaimed(2)
		f.mustRun("dead", "retry", "--workers", "--all")
		f.awaitResults("dead", "empty", "unsent", "later", "running", "unread")
		worker.stop()
		awaitRuns("later", "running", "unread", "dead", "empty")
		f.wantOnlyResults("first.out", "dead.out", "empty.out", "unsent.out", "unsent.log", "later.out", "running.out", "unread.out")
		f.wantNoTrace()
	})
}

// The release's worker never returns, so the sender's copies are the only ones.
func TestReleasedRetainedJobsOutlastTheirWorker(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleaseSince(t, "0.11.0", func(t *testing.T, rel release) {
		f := openReleasedFarm(t, rel, (*world).releasedFarm)
		lost := f.workerName()
		if err := os.RemoveAll(f.workerDirs()[0]); err != nil {
			t.Fatal(err)
		}
		f.hub.startReady()
		f.hub.awaitSite(lost, "a worker of the invitation", func(s httpapi.Site) bool { return s.WorkerOf == "farm" })
		f.mustRun("resume", "collector", "farmer")
		f.hub.mustChange("clusters", "set", "work", "--failover-after", "1s")
		f.startWorker(copyJob...)
		if !rel.isBefore("0.12.0") { // the sender has stored the failures, so they outlast the worker too
			f.hub.awaitMatch("dead ls --workers", "no such codec", "left no file")
			f.jobs.awaitClaimed(2)
			f.mustRun("dead", "retry", "--workers", "--all")
		}
		f.awaitResults("dead", "empty", "unsent", "later", "running", "unread")
	})
}
