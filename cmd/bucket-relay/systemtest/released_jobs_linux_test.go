package systemtest

import (
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// Version 0.11.0 says which jobs are running, and nothing else about them.
func TestReleasedWorkerIsListedAndKeepsItsRunningJob(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	t.Parallel()
	f := configureFarm(t)
	f.workerBin = tenthRelease.binary(t)
	f.hub.startReady()
	f.invite()
	worker := f.startWorker("--grace", "100ms", "--", "sh", "-c", "echo begun; exec sleep 600", "sh", "{}", "{result}")
	f.submit("slow")
	worker.awaitOutput("begun")
	f.submit("waiting")
	f.hub.awaitMatch("jobs", `slow +farm-\S+ +127\.\S+ +- +- +-`, "1 running, 1 waiting")
	text, err := f.hub.cli("queue", "drop", "work", "--cancel", "--running", "--yes")
	if err == nil || !strings.Contains(text, "1 file dropped") || !strings.Contains(text, "cannot end a running job") {
		t.Errorf("got %v\n%s", err, text)
	}
	worker.stop()
}
