//go:build root && linux

package systemtest

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// powerCutCase describes how to reach a crash point on a disk whose power can be cut.
type powerCutCase struct {
	owner string // node that reaches the point: "up" or "down"
	// build changes the world before anything is started; nil changes nothing.
	build func(*powerCutRun)
	// wave is repeated until the owner reaches the point.
	wave func(*powerCutRun)
	// finish runs after the restart, so that all files can be delivered. It may be nil.
	finish func(*powerCutRun)
}

// A wave is one round of files, which is repeated until a node reaches the crash point. lone relays
// a single file, small relays a batch, and mixed adds a file that needs several writes.
var (
	lone  = func(r *powerCutRun) { r.produce(1, -1) }
	small = func(r *powerCutRun) { r.produce(12, -1) }
	mixed = func(r *powerCutRun) { r.produce(6, -1); r.produce(1, 3<<20) }
)

func (r *powerCutRun) produce(n, size int) {
	r.t.Helper()
	if err := r.producer.drop(n, size); err != nil {
		r.t.Fatal(err)
	}
}

// powerCutCases lists every crash point of the spool. See pointOf for the format of the names.
var powerCutCases = map[string]powerCutCase{
	"U0.claim-renamed": {owner: "up", wave: small},
	"U1.claimed":       {owner: "up", wave: small},
	"U1.body-moved":    {owner: "up", build: withSecond, wave: small},
	"U1.done-marker":   {owner: "up", build: withDoneFiles, wave: small},
	"U4.before-remove": {owner: "up", wave: small},
	"U6.removed":       {owner: "up", wave: small},
	"U6.body-removed":  {owner: "up", build: withSecond, wave: small},
	"U6.archived":      {owner: "up", build: withArchive, wave: small},
	"U7.dead-reason":   {owner: "up", build: withLimit, wave: produceTooLarge, finish: retryDead},
	"U7.dead-moved":    {owner: "up", build: withLimit, wave: produceTooLarge, finish: retryDead},

	"U1.moved after a change": {owner: "up", wave: rewrite},
	"U1.moved to another":     {owner: "up", build: othersAreDown, wave: small},
	"U1.moved in a retry":     {owner: "up", build: withLimit, wave: retryTooLarge, finish: retryDead},

	"S1.stage-created":  {owner: "down", wave: small},
	"S2.stage-half":     {owner: "down", wave: mixed},
	"S2.stage-written":  {owner: "down", wave: small},
	"S3.stage-synced":   {owner: "down", wave: small},
	"S4.stage-dir":      {owner: "down", wave: mixed},
	"S5.prepared":       {owner: "down", wave: mixed},
	"S6.published-some": {owner: "down", wave: small},
	"S6.published":      {owner: "down", wave: mixed},
	"S7.inbox-synced":   {owner: "down", wave: mixed},
	"S8.answered":       {owner: "down", wave: small},
	"S9.delivered":      {owner: "down", wave: small},
	"C1.partial-kept":   {owner: "down", build: withCutProxy, wave: cutHalfWay},
	"C3.recovered-some": {owner: "down", wave: dieTwice},

	"S6.published alone": {owner: "down", wave: lone},
}

// The test kills a process at each crash point and cuts the power of its disk, which discards
// everything that was not synced.
func TestPowerCutAfterEveryStep(t *testing.T) {
	tier.Gate(t)
	needRoot(t)
	t.Parallel()
	checkPoints(t, maps.Keys(powerCutCases))
	for name, c := range powerCutCases {
		for _, nth := range []int{1, 3} {
			t.Run(fmt.Sprintf("%s:%d", name, nth), func(t *testing.T) {
				busySlots.parallel(t)
				cutAtStep(t, pointOf(name), nth, c)
			})
		}
	}
}

// cutAtStep repeats a case until the owner dies at the point, cuts the power, and checks the files
// before and after the restart.
func cutAtStep(t *testing.T, point string, nth int, c powerCutCase) {
	disks := map[string][2]string{"up": {"disk", "safe"}, "down": {"safe", "disk"}}[c.owner]
	r := newPowerCutRun(t, disks[0], disks[1])
	d := r.disk("disk")
	r.up.bin, r.down.bin = crashBinary(t), crashBinary(t)
	r.owner = map[string]*node{"up": r.up, "down": r.down}[c.owner]
	r.crashEnv = fmt.Sprintf("BUCKET_RELAY_CRASH=%s:%d", point, nth)
	if c.build != nil {
		c.build(r)
	}
	r.begin()
	for i := 0; r.owner.running(); i++ {
		if i == maxWaves {
			t.Fatalf("%s was not crossed %d times in %d waves", point, nth, maxWaves)
		}
		c.wave(r)
		r.awaitIdleOrDead()
	}
	d.cut()
	if !r.owner.killedBySIGKILL() || !strings.Contains(r.owner.output(), "crash point "+point+" reached") {
		t.Fatalf("the owner did not die at crash point %s: %v\n%s", point, r.owner.state, r.owner.tail())
	}
	d.repower()
	r.checkAcknowledged("at rest")
	r.crashEnv = ""
	r.owner.restart()
	r.owner.awaitReady()
	if c.finish != nil {
		c.finish(r)
	}
	r.produce(3, -1)
	r.awaitAll()
	r.checkOnce()
}

// awaitIdleOrDead waits until nothing is left to do, or the owner is dead.
func (r *powerCutRun) awaitIdleOrDead() {
	r.t.Helper()
	nodetest.Within(r.t, waitLimit, "the end of the wave", func() (bool, string) {
		left := append(r.out.waiting(), r.out.claimed()...) // in the order in which files move
		return !r.owner.running() || len(left) == 0, fmt.Sprintf("left %q", left)
	})
}

// withSecond adds a second collector that gets every file.
func withSecond(r *powerCutRun) { r.down.inboxes = append(r.down.inboxes, r.inbox("second", "c")) }

// othersAreDown assigns some files to collectors that are not running. Each of them fails once and
// then gets no more files.
func othersAreDown(r *powerCutRun) {
	c := r.cluster("c", "mode: one", "failover_after: 1s") // after a restart, the outcome of their files is unknown
	for i := range 8 {
		c.add(fmt.Sprintf("nobody%d", i), freePort(r.t))
	}
}

// rewrite changes files after a failed delivery attempt.
func rewrite(r *powerCutRun) {
	r.awaitIdleOrDead()
	if !r.owner.running() {
		return
	}
	r.down.kill()
	r.produce(7, -1)
	nodetest.Within(r.t, waitLimit, "files claimed and offered", func() (bool, string) {
		claimed, state := r.out.claimed(), r.up.targetState("in")
		return !r.owner.running() || len(claimed) == 7 && strings.HasPrefix(state, "backoff"),
			fmt.Sprintf("%d claimed, collector %s", len(claimed), state)
	})
	r.out.touchClaims()
	r.down.restart()
	r.down.awaitReady()
}

func withDoneFiles(r *powerCutRun) {
	r.out.options = append(r.out.options, "ready: done-file")
	r.marked = true
}

func withArchive(r *powerCutRun) {
	r.out.options = append(r.out.options, fmt.Sprintf("after: { archive: %q }", r.mkdir("disk/archive")))
}

// withLimit makes the collector permanently reject files above 1000 bytes.
func withLimit(r *powerCutRun) { r.in.options = append(r.in.options, limited) }

func produceTooLarge(r *powerCutRun) {
	r.produce(2, tooLarge)
	r.produce(3, 400)
}

// retryTooLarge creates dead letters and retries them one at a time.
func retryTooLarge(r *powerCutRun) {
	r.produce(2, tooLarge)
	nodetest.Within(r.t, waitLimit, "dead files", func() (bool, string) {
		dead := r.deadIDs()
		return len(dead) >= 2 || !r.owner.running(), fmt.Sprintf("%q", dead)
	})
	for _, id := range r.deadIDs() {
		r.retryOne(id)
	}
}

// retryDead restarts the collector without its size limit and retries all dead letters.
func retryDead(r *powerCutRun) {
	r.down.stop()
	r.in.options = nil
	r.down.startReady()
	nodetest.Within(r.t, waitLimit, "no dead files", func() (bool, string) {
		dead := r.deadIDs()
		for _, id := range dead {
			r.retryOne(id)
		}
		return len(dead) == 0 && len(r.out.claimed()) == 0 && len(r.out.dead()) == 0, fmt.Sprintf("%q", dead)
	})
}

func (r *powerCutRun) deadIDs() (ids []string) {
	_, body := httpGet(r.t.Context(), r.up.admin+"/v1/dead")
	var list struct{ Dead []struct{ ID string } }
	if json.Unmarshal([]byte(body), &list) != nil {
		return nil // the owner is dead
	}
	for _, d := range list.Dead {
		ids = append(ids, d.ID)
	}
	return ids
}

// retryOne retries one dead letter. The node may reach its crash point before it responds.
func (r *powerCutRun) retryOne(id string) {
	req, err := http.NewRequestWithContext(r.t.Context(), http.MethodPost, r.up.admin+"/v1/dead/"+id+"/retry", nil)
	if err != nil {
		r.t.Fatal(err)
	}
	if resp, err := harnessClient.Do(req); err == nil {
		_ = resp.Body.Close()
	}
}

// withCutProxy puts a cutProxy between the two nodes.
func withCutProxy(r *powerCutRun) {
	r.proxy = newCutProxy(r.t, r.in.port)
	r.in.listed.port = r.proxy.port
}

func cutHalfWay(r *powerCutRun) {
	r.proxy.cutAfter(2 << 20)
	r.produce(1, 3<<20)
}

// dieTwice kills the collector while it publishes a group of files, and then arms the crash point
// for the recovery of that group.
func dieTwice(r *powerCutRun) {
	r.down.stop()
	r.produce(60, -1)
	r.down.restart("BUCKET_RELAY_CRASH=S6.published-some:1")
	if r.down.awaitEnd(waitLimit).Exited() {
		r.t.Fatalf("the collector did not die in a group\n%s", r.down.tail())
	}
	r.down.restart(r.crashEnv)
	nodetest.Within(r.t, waitLimit, "collector ready or dead", func() (bool, string) {
		status, body := httpGet(r.t.Context(), r.down.admin+"/readyz")
		return !r.down.running() || status == http.StatusOK, fmt.Sprintf("%d %s", status, body)
	})
}
