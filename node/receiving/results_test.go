package receiving

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

func TestMemberHidesTheOutputOfALaterStageFromASite(t *testing.T) {
	t.Parallel()
	printed := spool.Failure{Code: "exit-65", Cause: "exit code 65: secret", Output: "secret"}
	hidden := spool.Failure{Code: "exit-65", Cause: "exit code 65"}
	for name, c := range map[string]struct {
		from   spool.Sender
		reason string
		want   spool.Failure
	}{
		"site":                  {spool.Sender{Proof: spool.ProofToken}, spool.ReasonResultFailing, hidden},
		"site, final failure":   {spool.Sender{Proof: spool.ProofToken}, spool.ReasonResultFailed, hidden},
		"site, its own command": {spool.Sender{Proof: spool.ProofToken}, "exit code 65", printed},
		"member":                {spool.Sender{Proof: spool.ProofMember}, spool.ReasonResultFailing, printed},
	} {
		all := []spool.Job{{State: spool.ProcessingFailed, Reason: c.reason, Failure: printed}}
		(&jobs{isOnMember: true}).hideLaterOutput(all, c.from)
		if all[0].Failure != c.want {
			t.Errorf("%s: got %+v", name, all[0].Failure)
		}
	}
}
