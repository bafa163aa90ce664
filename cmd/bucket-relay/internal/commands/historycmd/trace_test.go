package historycmd

import (
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestTraceNamesDeadLettersAndOperators(t *testing.T) {
	for want, step := range map[string]httpapi.Step{
		"is a dead letter for inbox c1: too large":                  {Step: httpapi.StepSetAside, Now: true, Queue: "c@c1", Reason: "too large"},
		"became a dead letter for inbox c1: too large":              {Step: httpapi.StepSetAside, Queue: "c@c1", Reason: "too large"},
		"is a dead letter in inbox c1: exit code 65":                {Step: httpapi.StepSetAside, Now: true, Spool: "c1", Reason: "exit code 65"},
		"was moved from queue c@c1 to c@: requested by an operator": {Step: httpapi.StepMoved, Queue: "c@c1", To: "c@", Reason: "requested by an operator"},
	} {
		if got := describeStep(step, false); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestOnlyAFileOfTheNodesOwnOutboxLacksTheMark(t *testing.T) {
	const ofOutbox = "f2d25147-768b-4561-8f3c-689b0845209b.b1481e3748e01748.cc70c4e9fd85e"
	for _, c := range []struct {
		sender, id string
		isMarked   bool
	}{{"n1", ofOutbox, false}, {"n2", ofOutbox, true}, {"n1", "from-curl", true}} {
		for _, got := range []string{
			fromSender(httpapi.Step{Node: "n1", Peer: c.sender, ID: c.id}),
			annotatedName(httpapi.Delivery{Receiver: "n1", Sender: c.sender, ID: c.id}),
		} {
			if strings.Contains(got, "not verified") != c.isMarked {
				t.Errorf("%+v: got %q", c, got)
			}
		}
	}
}

func TestSupersededVersionIsNotShownAsPublished(t *testing.T) {
	for got, want := range map[string]string{
		annotatedName(httpapi.Delivery{Name: "a", Superseded: true}):                     "a (superseded)",
		describeStep(httpapi.Step{Step: httpapi.StepDelivered, Superseded: true}, false): "which kept a newer version",
		describeStep(httpapi.Step{Step: httpapi.StepReceived, Superseded: true}, false):  "the inbox kept a newer version",
		describeStep(httpapi.Step{Step: httpapi.StepDelivered, Winner: "north"}, false):  "which kept the version of north",
		describeStep(httpapi.Step{Step: httpapi.StepReceived, Winner: "north"}, false):   "the inbox kept the version of north",
	} {
		if !strings.HasSuffix(got, want) {
			t.Errorf("%q does not end in %q", got, want)
		}
	}
}
