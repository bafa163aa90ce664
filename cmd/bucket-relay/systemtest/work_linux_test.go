package systemtest

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

func TestWorkServesOnlyProbesAndMetrics(t *testing.T) {
	t.Parallel()
	f := newFarm(t)
	address := fmt.Sprint("127.0.0.1:", freePort(t))
	worker := f.startWorker(append([]string{"--http", address}, copyJob...)...)
	for path, want := range map[string]string{"/healthz": "", "/readyz": "", "/metrics": "relay_inbox_"} {
		nodetest.Within(t, waitLimit, path, func() (bool, string) {
			status, body := httpGet(t.Context(), "http://"+address+path)
			return status == http.StatusOK && strings.Contains(body, want), fmt.Sprint(status, " ", body)
		})
	}
	probes := &node{w: f.world, name: "the worker", admin: "http://" + address}
	for request, want := range map[string]int{
		"GET /":                         http.StatusNotFound,
		"GET /v1/status":                http.StatusNotFound,
		"GET /v1/spools":                http.StatusNotFound,
		"GET /v1/dead":                  http.StatusNotFound,
		"GET /metrics/../v1/spools":     http.StatusNotFound,
		"GET /metrics/%2e%2e/v1/dead":   http.StatusNotFound,
		"GET /metrics%2f..%2fv1%2fdead": http.StatusNotFound,
		"POST /v1/leave":                http.StatusNotFound,
		"POST /metrics":                 http.StatusMethodNotAllowed,
	} {
		method, path, _ := strings.Cut(request, " ")
		if status, body := probes.httpDo(method, path, ""); status != want {
			t.Errorf("%s: got %d, want %d\n%s", request, status, want, body)
		}
	}
	if status, body := probes.httpGet("/metrics?node=hub"); status == http.StatusOK && strings.Contains(body, `"hub"`) {
		t.Errorf("the worker has passed on the metrics of a member:\n%s", body)
	}
	worker.stop()
	f.wantNoTrace()
}

func TestNextWorkerDeliversTheResultsThatAnotherHasKept(t *testing.T) {
	t.Parallel()
	f := newFarm(t)
	f.hub.awaitListed("results")
	f.mustRun("pause", "collector", "results")
	first := f.startWorker(append([]string{"--flush-timeout", "200ms"}, copyJob...)...)
	f.submit("job")
	first.awaitOutput(`job: done`)
	first.send(syscall.SIGTERM)
	if code := first.awaitEnd(waitLimit).ExitCode(); code != 3 {
		t.Fatalf("exit code %d, want 3\n%s", code, first.tail())
	}
	kept := f.workerDirs()
	if len(kept) != 1 || !strings.Contains(first.output(), "has kept its directory "+kept[0]) {
		t.Fatalf("the directories are %v\n%s", kept, first.tail())
	}

	f.mustRun("resume", "collector", "results")
	second := f.startWorker("--", "false") // the result can come only from the directory
	f.awaitResults("job")
	second.stop()
	if !strings.Contains(second.output(), "resuming the directory") {
		t.Error(second.tail())
	}
	f.wantNoTrace()
}

// Without fail-over, only the worker's departure can move the jobs.
func TestJobThatOutlastsTheGraceMovesAtOnce(t *testing.T) {
	t.Parallel()
	f := newFarm(t)
	f.mustRun("clusters", "set", "work", "--failover-after", "never")
	slow := f.startWorker("--grace", "100ms", "--", "sh", "-c", "echo begun; exec sleep 600")
	f.submit("running", "unread")
	slow.awaitOutput("begun")
	slow.stop()
	if !strings.Contains(slow.output(), "interrupted; the job moves to another worker") {
		t.Error(slow.tail())
	}
	f.wantNoTrace()
	f.startWorker(copyJob...)
	f.awaitResults("running", "unread")
}

// Each job waits until both workers have begun a job.
func TestSeveralWorkersShareAMachineAndAnInvitation(t *testing.T) {
	t.Parallel()
	f := newFarm(t)
	const meet = `touch "$0/$PPID"; until [ "$(ls "$0" | wc -l)" -ge 2 ]; do sleep 0.05; done; cp "$1" "$2.out"`
	command := []string{"--", "sh", "-c", meet, f.mkdir("begun"), "{}", "{result}"}
	first := f.startWorker(command...)
	second := f.startWorker(command...)
	f.submit("a", "b", "c", "d")
	f.awaitResults("a", "b", "c", "d")
	if dirs := f.workerDirs(); len(dirs) != 2 {
		t.Errorf("the directories are %v", dirs)
	}
	first.stop()
	second.stop()
	f.wantNoTrace()
}

func TestJobsWithoutAWorkerAlarmOnlyByTheirAge(t *testing.T) {
	t.Parallel()
	f := newFarm(t)
	f.submit("job")
	f.hub.awaitMatch("status", "cluster work has no worker")
	f.mustRun("status", "--check")
	f.hub.awaitMatch("status --check --warn-after 1s", "WARNING")
}

func TestWorkTakesItsResultFromStandardOutput(t *testing.T) {
	t.Parallel()
	f := newFarm(t)
	worker := f.startWorker("--stdout", "--", "sed", "s/[.]out$//")
	f.submit("job.out")
	f.awaitResults("job")
	worker.stop()
}

func TestWorkerWithoutSendIsALastStage(t *testing.T) {
	t.Parallel()
	f := newFarm(t)
	invitation, err := f.hub.cliCommand("invite", "farm", "--work", "work").Output()
	if err != nil {
		t.Fatal(err)
	}
	f.writeFile(f.invitation, string(invitation))
	worker := f.startWorker("--", "sh", "-c", `cat > "$0/$RELAY_NAME"`, f.dir)
	f.submit("job")
	worker.awaitOutput(`job: done`)
	f.jobs.awaitEmpty(waitLimit)
	if got, err := os.ReadFile(filepath.Join(f.dir, "job")); string(got) != "job" {
		t.Errorf("the command has got %q, %v", got, err)
	}
	worker.stop()
	f.wantNoTrace()
}

// A worker is silent only after three heartbeats, so this test takes more than 30 seconds.
func TestSuspendedWorkerLeavesTheTableAndReturns(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	f := newFarm(t)
	f.mustRun("clusters", "set", "work", "--failover-after", "1s")
	worker := f.startWorker(copyJob...)
	f.submit("before")
	f.awaitResults("before")
	worker.send(syscall.SIGSTOP)
	f.hub.awaitMatch("sites", "there are no sites")
	f.mustRun("status", "--check")

	worker.send(syscall.SIGCONT)
	f.submit("after")
	f.awaitResults("after")
	worker.stop()
	f.wantNoTrace()
}

func (p *process) send(signal syscall.Signal) {
	p.t.Helper()
	if err := p.cmd.Process.Signal(signal); err != nil {
		p.t.Fatal(err)
	}
}
