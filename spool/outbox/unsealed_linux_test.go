package outbox

import (
	"testing"
	"time"
)

func TestDrainingQueueIsSyncedAndSealedOnlyWhenItStalls(t *testing.T) {
	for _, cut := range []bool{true, false} {
		d, sim, o, items := openWithUnsyncedFiles(t, 2)
		q, now := items[0].queue, time.Now().Add(time.Minute)
		q.unsealed.drain = drainMeter{start: now.Add(-time.Second)}
		q.unsealed.drain.add(drainingRate, now)
		q.unsealed.progress = now
		newSealer(o).step(t.Context(), now)
		want(t, "records while draining", d.digestRecords(), 0)
		if !cut {
			newSealer(o).step(t.Context(), now.Add(drainingPause))
			want(t, "records after a stall", d.digestRecords(), 2)
			continue
		}
		sim.CutPower()
		mustClose(t, o)
		sim.Restore(nil, d.path)
		items = mustTake(t, d.mustOpen())
		want(t, "files", len(items), 2)
		for _, it := range items {
			want(t, it.Name, mustReadIn(t, it.queue, it), "content")
		}
	}
}
