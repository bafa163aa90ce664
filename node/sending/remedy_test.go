package sending

import (
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

func TestRemedyFitsTheReasonWhyFilesStay(t *testing.T) {
	for reason, want := range map[string]string{
		"all collectors of cluster c are draining": "drain COLLECTOR --undo",
		"cluster ordres is unknown":                "correct the cluster's name",
		"cluster c has no collectors":              "start a collector",
		"no rule matches the name":                 "add a rule",
	} {
		if c := unclaimedCondition(reason, time.Time{}, false); c.Status != spool.StatusStuck || !strings.Contains(c.Remedy, want) {
			t.Errorf("%s: got %+v, want the remedy %q", reason, c, want)
		}
	}
}
