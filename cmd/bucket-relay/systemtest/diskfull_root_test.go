//go:build root && linux

package systemtest

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// fullDisk is a small file system and a way to fill it.
type fullDisk struct {
	mount func(t *testing.T, dir string)
	fill  func(t testing.TB, dir string) (path string) // returns the path to remove to free the space
}

var fullDisks = map[string]fullDisk{
	"tmpfs-bytes":  {func(t *testing.T, dir string) { mountTmpfs(t, dir, "size=4m") }, fillBytes},
	"tmpfs-inodes": {func(t *testing.T, dir string) { mountTmpfs(t, dir, "size=16m,nr_inodes=128") }, fillInodes},
	"ext4-bytes":   {func(t *testing.T, dir string) { newDisk(t, dir, 16) }, fillBytes},
	"ext4-inodes":  {func(t *testing.T, dir string) { newDisk(t, dir, 16, "-N", "256") }, fillInodes},
}

// A collector with a full file system responds 507 at once and publishes no partial file, also
// after a restart. It resumes by itself when space is free.
func TestFullInbox(t *testing.T) {
	tier.Gate(t)
	needRoot(t)
	t.Parallel()
	for name, full := range fullDisks {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s restart %v", name, restart), func(t *testing.T) {
				waitingSlots.parallel(t)
				testFullInbox(t, full, restart)
			})
		}
	}
}

func testFullInbox(t *testing.T, full fullDisk, restart bool) {
	w := newWorld(t)
	out, in := w.outbox("out", "c"), w.inbox("in", "c")
	full.mount(t, in.dir)
	up, down := w.node("up", out), w.node("down", in)
	down.startReady()
	up.startReady()
	s := newSamples(61)
	p := newProducer(t, out.dir, s)
	p.drop(5)
	out.awaitEmpty(waitLimit)

	filler := full.fill(t, in.dir)
	checkFull(t, in)
	p.dropOf(10, 1000)
	p.dropOf(2, 0)
	p.dropOf(2, 400_000)
	awaitReason(t, up, in.id)
	if target := targetOf(up, in.id); !strings.Contains(target.Reason, "full") {
		t.Errorf("spools does not say that the inbox is full: %+v", target)
	}
	if restart {
		down.stop()
		down.restart()
		down.awaitReady()
		checkFull(t, in)
	}
	for name := range snapshot(t, in.dir, ".*") {
		if name != "." && !sampleName.MatchString(name) {
			t.Errorf("a full inbox shows %q", name)
		}
	}

	if err := os.RemoveAll(filler); err != nil {
		t.Fatal(err)
	}
	out.awaitEmpty(2 * waitLimit)
	in.checkStage()
	r := readInbox(t, in.dir, nil)
	r.await(waitLimit, s.made())
	r.check(s.made())
	if dead := out.dead(); len(dead) > 0 {
		t.Errorf("a full disk caused dead letters: %q", dead)
	}
}

// checkFull announces a file with Expect: 100-continue, and checks for a 507 response. It never sends the
// body, so the response proves that the collector did not wait for it.
func checkFull(t *testing.T, in *inbox) {
	t.Helper()
	conn := dialPort(t, in.port)
	defer func() { _ = conn.Close() }()
	_, err := fmt.Fprintf(conn, "PUT /large HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: %d\r\n\r\n", 3<<20)
	if err != nil {
		t.Fatal(err)
	}
	a := readResponse(conn)
	if a.status != http.StatusInsufficientStorage || a.code != "full" || a.header.Get("Retry-After") == "" {
		t.Errorf("a full inbox responded %d %s, want 507 full with Retry-After", a.status, a.body)
	}
}

// The test relays several times the inbox's capacity while a consumer removes the files.
func TestInboxFillsRepeatedly(t *testing.T) {
	tier.Gate(t)
	needRoot(t)
	busySlots.parallel(t)
	w := newWorld(t)
	out, in := w.outbox("out", "c"), w.inbox("in", "c")
	mountTmpfs(t, in.dir, "size=3m")
	w.node("down", in).startReady()
	w.node("up", out).startReady()
	r := readInbox(t, in.dir, takeAll)
	s := newSamples(62)
	p := newProducer(t, out.dir, s)
	p.dropOf(20, 900_000)
	p.dropOf(400, 30_000)
	r.await(2*waitLimit, s.made())
	out.awaitEmpty(waitLimit)
	r.check(s.made())
	in.checkStage()
}

// The outbox's file system is full of files that wait for their collector. They must still be
// delivered, because nothing else frees space. This also holds after a restart, with or without
// existing claims.
func TestFullOutbox(t *testing.T) {
	tier.Gate(t)
	needRoot(t)
	t.Parallel()
	for name, full := range fullDisks {
		for _, when := range []string{"running", "restart with claims", "restart without claims", "restart without claims, for two"} {
			t.Run(name+" "+when, func(t *testing.T) {
				busySlots.parallel(t)
				testFullOutbox(t, full, when)
			})
		}
	}
}

func testFullOutbox(t *testing.T, full fullDisk, when string) {
	w := newWorld(t)
	out, spools := w.outbox("out", "c"), []any{w.inbox("in", "c")}
	if strings.HasSuffix(when, "two") {
		spools = append(spools, w.inbox("in2", "c"))
	}
	full.mount(t, out.dir)
	up, down := w.node("up", out), w.node("down", spools...)
	up.startReady()
	s := newSamples(63)
	p := newProducer(t, out.dir, s)
	p.tmp = w.mkdir("out-out/.tmp")
	if !strings.Contains(when, "without claims") {
		p.drop(5)
		out.awaitClaimed(5)
	}
	if when != "running" {
		up.stop()
	}
	p.dropOf(20, 1000)
	full.fill(t, out.dir)
	writeUntilFull(p)
	if when != "running" {
		up.restart()
	}
	down.startReady()
	for _, in := range spools {
		r := readInbox(t, in.(*inbox).dir, nil)
		r.await(waitLimit, s.made())
		r.check(s.made())
	}
	nodetest.Within(t, waitLimit, "claims gone", func() (bool, string) {
		return len(out.claimed()) == 0, fmt.Sprintf("%q", out.claimed())
	})
	if status, body := httpGet(t.Context(), up.admin+"/readyz"); status != http.StatusOK {
		t.Errorf("the uploader is not ready: %d %s", status, body)
	}
}

// writeUntilFull checks that the producer cannot add a file. It leaves no partial file in the outbox.
func writeUntilFull(p *producer) {
	p.t.Helper()
	tmp := filepath.Join(p.tmp, "more")
	err := os.WriteFile(tmp, make([]byte, 64<<10), 0o600)
	if err == nil {
		f, openErr := os.Open(tmp)
		if openErr != nil {
			p.t.Fatal(openErr)
		}
		err = errors.Join(f.Sync(), f.Close())
	}
	if !errors.Is(err, unix.ENOSPC) {
		p.t.Errorf("the outbox is not full: %v", err)
	}
}

// While the archive is full, delivered files stay claimed and are not sent again. They are archived
// when space is free.
func TestFullArchive(t *testing.T) {
	tier.Gate(t)
	needRoot(t)
	t.Parallel()
	for name, full := range fullDisks {
		t.Run(name, func(t *testing.T) {
			waitingSlots.parallel(t)
			w := newWorld(t)
			archive := filepath.Join(w.dir, "archive")
			full.mount(t, archive)
			out, in := w.outbox("out", "c", fmt.Sprintf("after: { archive: %q }", archive)), w.inbox("in", "c")
			up, down := w.node("up", out), w.node("down", in)
			down.startReady()
			up.startReady()
			r := readInbox(t, in.dir, takeSome)
			filler := full.fill(t, archive)
			s := newSamples(64)
			newProducer(t, out.dir, s).dropOf(20, 1000)
			r.await(waitLimit, s.made())
			out.awaitClaimed(s.made())
			if err := os.RemoveAll(filler); err != nil {
				t.Fatal(err)
			}
			out.awaitEmpty(2 * waitLimit)
			r.check(s.made())
			kept := readInbox(t, archive, nil)
			kept.await(waitLimit, s.made())
			kept.check(s.made())
		})
	}
}

// While raft cannot write its log, files still flow and the node can be restarted. Changes to the
// table wait for free space.
func TestFullDataDir(t *testing.T) {
	tier.Gate(t)
	needRoot(t)
	waitingSlots.parallel(t)
	w := newWorld(t)
	out, in := w.outbox("out", "c"), w.inbox("in", "c")
	n := w.member("n1", out, in)
	mountTmpfs(t, n.dataDir(), "size=4m")
	bootstrapTogether(n)
	n.startReady()
	mustRelay(t, out, []*inbox{in}, 5)
	filler := fillBytes(t, n.dataDir())
	for i := range 9 { // the first writes may still fit in the log
		n.setCluster(fmt.Sprintf("c%d", i), "one")
	}
	nodetest.Within(t, waitLimit, "the node to report its full disk", func() (bool, string) {
		st := n.status()
		return !st.Ready && st.Status == "stuck" && strings.Contains(st.Remedy, n.dataDir()), fmt.Sprintf("%+v", st)
	})
	mustRelay(t, out, []*inbox{in}, 5)
	n.stop()
	n.start()
	mustRelay(t, out, []*inbox{in}, 5)
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	n.awaitReady()
	nodetest.Within(t, waitLimit, "a successful write to the table", func() (bool, string) {
		status, body := n.setCluster("later", "one")
		return status/100 == 2, body
	})
}
