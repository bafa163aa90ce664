package node

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func TestAppendedExportArrivesOnceAndWaitShortensItsSettleTime(t *testing.T) {
	t.Parallel()
	for _, source := range []string{"spool", "copy"} {
		simnet.Test(t, func(t *testing.T) {
			r := newAccountRig(t, source, "subdirectories: true")
			for range 3 {
				r.must(appendByte(r.path("export.csv")))
				time.Sleep(3 * time.Second)
			}
			if a := r.outbox().Account; a.Delivered != 0 || a.ToGo != 1 {
				t.Errorf("%s: a part of the export has left: %+v", source, *a)
			}
			r.must(appendByte(r.path("export.csv")))
			began := time.Now()
			r.wantOutcome(httpapi.WaitDelivered, ignoreProgress)
			if a := r.outbox().Account; a.Delivered != 1 || time.Since(began) > 5*time.Second {
				t.Errorf("%s: got %+v after %v", source, *a, time.Since(began))
			}
		})
	}
}
