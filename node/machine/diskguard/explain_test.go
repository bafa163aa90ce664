package diskguard

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestMissingMountIsStuckAfterTheBoot(t *testing.T) {
	t.Parallel()
	if got := ErrorIssue(health.Subject{}, "", errNotMounted, time.Now().Add(-mountTime)); got.Status != spool.StatusStuck {
		t.Errorf("%+v", got)
	}
}
