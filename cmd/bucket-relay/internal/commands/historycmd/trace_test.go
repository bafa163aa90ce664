package historycmd

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestTraceNamesDeadLettersAndOperators(t *testing.T) {
	for want, step := range map[string]httpapi.Step{
		"is a dead letter for collector c1: too large":              {Step: httpapi.StepSetAside, Now: true, Queue: "c@c1", Reason: "too large"},
		"became a dead letter for collector c1: too large":          {Step: httpapi.StepSetAside, Queue: "c@c1", Reason: "too large"},
		"is a dead letter in inbox c1: exit code 65":                {Step: httpapi.StepSetAside, Now: true, Spool: "c1", Reason: "exit code 65"},
		"was moved from queue c@c1 to c@: requested by an operator": {Step: httpapi.StepMoved, Queue: "c@c1", To: "c@", Reason: "requested by an operator"},
	} {
		if got := describeStep(step, false); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
