//go:build root && linux

package systemtest

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// The disk of data_dir loses power, and with it the history's latest events. Every published file must be
// listed or lie in a reported gap, and the files after the restart must be listed.
func TestPowerCutLeavesNoUnreportedGap(t *testing.T) {
	tier.Gate(t)
	needRoot(t)
	busySlots.parallel(t)
	r := newPowerCutRun(t, "safe", "safe")
	d := r.disk(filepath.Base(r.down.dataDir()))
	r.begin()
	deliver := func() (from time.Time) {
		from = time.Now()
		for range 3 {
			if err := r.producer.drop(5, 10); err != nil {
				t.Fatal(err)
			}
			r.awaitAll()
		}
		return from
	}
	from := deliver()
	d.cut()
	r.down.kill()
	d.repower()
	r.down.startReady()
	lost := r.producer.names()[0]
	deliveries, nodes := r.down.history(from)
	if slices.ContainsFunc(deliveries, func(d httpapi.Delivery) bool { return d.Name == lost }) {
		t.Log("the kernel had already written the history")
	} else if info, err := os.Stat(filepath.Join(r.in.dir, lost)); err != nil || !slices.ContainsFunc(nodes["down"].Gaps, func(g httpapi.HistoryGap) bool {
		return g.From.Before(info.ModTime()) && g.Until.After(info.ModTime())
	}) {
		t.Errorf("%s is not listed and in no gap: %+v (%v)", lost, nodes["down"], err)
	}
	from = deliver()
	if deliveries, nodes = r.down.history(from); len(deliveries) != 15 || nodes["down"].Gap != "" {
		t.Errorf("%d of 15 deliveries after the restart; %+v", len(deliveries), nodes["down"])
	}
}
