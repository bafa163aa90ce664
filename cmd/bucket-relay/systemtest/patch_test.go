package systemtest

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// asSlowLink makes an outbox treat the loopback interface as a link on which patches pay.
const asSlowLink = "compress: always"

// versionRun sends versions of the file "prices" to an inbox that replaces files.
type versionRun struct {
	*world
	in       *inbox
	out      *outbox
	up, down *node
}

func newVersionRun(t testing.TB, outboxOptions ...string) *versionRun {
	w := newWorld(t)
	r := &versionRun{world: w, in: w.inbox("in", "c", "on_conflict: replace"), out: w.outbox("out", "c", outboxOptions...)}
	r.up, r.down = w.node("up", r.out), w.node("down", r.in)
	return r
}

func (r *versionRun) begin(first []byte) {
	r.t.Helper()
	r.down.startReady()
	r.up.startReady()
	r.drop(first)
	r.await(first)
}

// drop syncs the version first, as a producer must if the power may fail.
func (r *versionRun) drop(content []byte) {
	r.t.Helper()
	f, err := os.Create(filepath.Join(r.out.dir, ".new"))
	if err == nil {
		_, err = f.Write(content)
		err = errors.Join(err, f.Sync(), f.Close(), os.Rename(f.Name(), filepath.Join(r.out.dir, "prices")))
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *versionRun) has(content []byte) bool {
	got, err := os.ReadFile(filepath.Join(r.in.dir, "prices"))
	return err == nil && bytes.Equal(got, content)
}

func (r *versionRun) await(content []byte) {
	r.t.Helper()
	r.out.awaitEmpty(waitLimit)
	nodetest.Within(r.t, waitLimit, "the version, without a dead letter", func() (bool, string) {
		return r.has(content) && len(r.out.dead()) == 0, fmt.Sprint(r.out.dead())
	})
}

func (r *versionRun) status() httpapi.Spool {
	var all httpapi.Spools
	r.up.spools(&all)
	return all.Spools[0]
}

func (r *versionRun) wireBytes() int { return int(r.status().Targets[0].WireBytes) }

// wantCost delivers a version and checks its bytes on the wire.
func (r *versionRun) wantCost(what string, content []byte, least, most int) {
	r.t.Helper()
	before := r.wireBytes()
	r.drop(content)
	r.await(content)
	if got := r.wireBytes() - before; got < least || got > most {
		r.t.Errorf("%s cost %d bytes, want %d to %d", what, got, least, most)
	}
}

func (r *versionRun) wantWhole(what string, content []byte) {
	r.t.Helper()
	r.wantCost(what, content, len(content), len(content)+len(content)/50)
}

func (r *versionRun) wantNoFailure() {
	r.t.Helper()
	if logs, failures := r.up.output()+r.down.output(), r.status().Outbox.Failures; len(failures) > 0 || strings.Contains(logs, "patch") {
		r.t.Errorf("the failures are %v, and the logs:\n%s", failures, logs)
	}
}

func (r *versionRun) cached() []string {
	paths, _ := filepath.Glob(filepath.Join(r.out.dir, ".relay", "versions", "*")) // the pattern is valid
	return paths
}

// versionOf returns random bytes that depend on seed, with a text inserted in the middle.
func versionOf(seed byte, size int, text string) []byte {
	p := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(p)
	return slices.Insert(p, size/2, []byte(text)...)
}

func TestNewVersionCostsItsChanges(t *testing.T) {
	t.Parallel()
	const size, request = 1 << 20, 2000
	r := newVersionRun(t, asSlowLink)
	r.begin(versionOf(1, size, ""))
	r.wantCost("a small change", versionOf(1, size, "a"), 1, request)
	r.wantCost("an unchanged file", versionOf(1, size, "a"), 1, request)
	r.wantWhole("an unrelated file", versionOf(2, size, ""))
	r.writeFile(filepath.Join(r.in.dir, "prices"), "edited")
	r.wantWhole("a change to an edited file", versionOf(2, size, "b"))
	r.wantNoFailure()
	_, spools, _ := r.up.runCommand("spools")
	_, trace, _ := r.up.runCommand("trace", "prices")
	_, metrics := r.up.httpGet("/metrics")
	for want, got := range map[string]string{
		"patches saved 2.0 MiB": spools, "1 kept for patches, 1.0 MiB": spools, "(a patch saved 1": trace,
		`relay_outbox_patch_saved_bytes_total{outbox="out"} 2.09`: metrics,
	} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing from:\n%s", want, got)
		}
	}
	r.up.kill()
	r.up.startReady()
	r.wantCost("a change after a restart", versionOf(2, size, "c"), 1, request)

	r.up.stop()
	r.out.options = append(r.out.options, "previous_versions: 0")
	r.up.startReady()
	r.wantWhole("a change without previous versions", versionOf(2, size, "d"))
	if left := r.cached(); len(left) > 0 {
		t.Errorf("previous_versions: 0 has left %q", left)
	}
}

func TestVersionsAreKeptOnlyWherePatchesPay(t *testing.T) {
	t.Parallel()
	fast, suffix := newVersionRun(t), newVersionRun(t, asSlowLink)
	suffix.in.options = nil
	for name, r := range map[string]*versionRun{"a fast link": fast, "an inbox that does not replace": suffix} {
		if r.begin(versionOf(1, 20<<10, "")); len(r.cached()) > 0 {
			t.Errorf("%s: the outbox keeps %q", name, r.cached())
		}
	}
}

func TestLargePatchSurvivesAFlappingLink(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const changed = 3 << 20
	r := newVersionRun(t, asSlowLink, "rate: 2MB/s") // the limit keeps the socket buffers empty
	proxy := newCutProxy(t, r.in.port)
	r.in.listed.port = proxy.port
	first := versionOf(1, 2<<20, "")
	next := slices.Concat(bytes.Repeat(first, 4), versionOf(2, changed, ""), bytes.Repeat(first, 4))
	r.begin(first)
	before := r.wireBytes()
	proxy.cutAfter(changed / 4)
	r.drop(next)
	nodetest.Within(t, waitLimit, "the new version", func() (bool, string) {
		if proxy.remaining() < 0 {
			proxy.cutAfter(changed / 4)
		}
		left := append(r.out.waiting(), r.out.claimed()...)
		return len(left) == 0, fmt.Sprint(left)
	})
	r.await(next)
	if cost, failures := r.wireBytes()-before, r.status().Outbox.Failures; cost > 2*changed || len(failures) == 0 {
		t.Errorf("%d new bytes cost %d bytes, with the failures %v", changed, cost, failures)
	}
}

// patchCrashPoints are the crash points that a patched upload passes. Those with a U are in the sender.
var patchCrashPoints = []string{
	"S2.stage-half:2", "U4.before-remove", "S1.stage-created", "C1.partial-kept", "S2.stage-written", "S3.stage-synced",
	"S5.prepared", "S6.published", "S7.inbox-synced",
}

// crashDuringPatch kills a node at a crash point of the second version, and calls afterKill before the restart.
func (r *versionRun) crashDuringPatch(point string, afterKill func()) {
	const size = 3 << 20
	old, next := versionOf(1, size, "old"), versionOf(1, size, "new")
	victim := r.down
	if point[0] == 'U' {
		victim = r.up
	}
	victim.bin = crashBinary(r.t)
	r.begin(old)
	victim.stop()
	victim.startReady("BUCKET_RELAY_CRASH=" + point)
	before := r.wireBytes()
	r.drop(next)
	if victim.awaitEnd(waitLimit); !strings.Contains(victim.output(), "crash point") {
		r.t.Fatalf("the node did not reach the crash point:\n%s", victim.tail())
	}
	if afterKill(); !r.has(old) && !r.has(next) {
		r.t.Fatal("the inbox has neither version")
	}
	victim.startReady()
	r.await(next)
	if cost := r.wireBytes() - before; cost > size/10 {
		r.t.Errorf("the version cost %d bytes, so it was not sent as a patch", cost)
	}
	r.wantCost("the version after the crash", versionOf(1, size, "newer"), 1, 2*size)
}

func TestKillDuringAPatchLeavesAWholeVersion(t *testing.T) {
	points := patchCrashPoints[:tier.Sample(t, 1, len(patchCrashPoints))]
	t.Parallel()
	for _, point := range points {
		t.Run(point, func(t *testing.T) {
			t.Parallel()
			newVersionRun(t, asSlowLink).crashDuringPatch(point, func() {})
		})
	}
}

// A released sender patches a file at a current collector. Then the two nodes swap their versions.
func TestReleasedAndCurrentNodesExchangePatches(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const size, request = 1 << 20, 2000
	r := newVersionRun(t, asSlowLink)
	r.up.bin = previousBinary(t)
	r.begin(versionOf(1, size, ""))
	r.wantCost("a change from the released sender", versionOf(1, size, "a"), 1, request)
	r.up.stop()
	r.down.stop()
	r.up.bin, r.down.bin = "", previousBinary(t)
	r.down.startReady()
	r.up.startReady()
	r.wantCost("a change for the released collector", versionOf(1, size, "b"), 1, request)
	r.wantNoFailure()
}
