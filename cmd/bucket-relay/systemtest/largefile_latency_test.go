package systemtest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// smallFileRun measures the latency of small files that enter an outbox every 50 ms while it sends
// a large file.
type smallFileRun struct {
	dropped  map[string]time.Time // not seen in the inbox yet
	took     durations
	overtook int // how many arrived before the large file
}

// Small files must not wait for a large file in the same outbox. Their syncs share the disk with that file, so their latency
// depends on the disk, and the limit is a share of the large file's time. Other disk activity can only increase the latency,
// so one success in three attempts is enough.
func TestSmallFilesFlowBesideALargeOne(t *testing.T) {
	tier.Measured(t)
	w := newWorld(t)
	out, in := w.outbox("out", "c"), w.inbox("in", "c")
	up, down := w.node("up", out), w.node("down", in)
	down.startReady()
	up.startReady()
	const maxShare = 0.1
	var shares []float64
	for range 3 {
		share := besideLarge(w, out, in, 2<<30)
		if share <= maxShare {
			return
		}
		shares = append(shares, share)
	}
	t.Errorf("the p99 latency divided by the large file's time is %.2f, want at most %.2f", shares, maxShare)
}

// besideLarge sends a large file together with small files. It returns the p99 latency of the small files, divided by the
// time of the large file. It leaves the inbox empty.
func besideLarge(w *world, out *outbox, in *inbox, size int64) (share float64) {
	t := w.t
	t.Helper()
	source := filepath.Join(w.dir, "large")
	writeLarge(t, source, size)
	b := smallFileRun{dropped: map[string]time.Time{}}
	start := time.Now()
	if err := os.Rename(source, filepath.Join(out.dir, "large")); err != nil {
		t.Fatal(err)
	}
	b.run(w, out.dir, in.dir)
	passing := time.Since(start)
	out.awaitEmpty(waitLimit)
	if info, err := os.Stat(filepath.Join(in.dir, "large")); err != nil || info.Size() != size {
		t.Fatalf("the large file: %v, %v", info, err)
	}
	n := len(b.took)
	t.Logf("%d small files beside %d MiB in %v, %d of them faster: p50 %v, p99 %v, worst %v",
		n, size>>20, passing.Round(time.Millisecond), b.overtook, b.took.quantile(0.5), b.took.quantile(0.99), b.took.quantile(1))
	if b.overtook < n/2 {
		t.Errorf("only %d of %d small files arrived before the large one", b.overtook, n)
	}
	for i := range n {
		if err := os.Remove(filepath.Join(in.dir, fmt.Sprintf("small-%d", i))); err != nil {
			t.Error(err)
		}
	}
	if err := os.Remove(filepath.Join(in.dir, "large")); err != nil {
		t.Error(err)
	}
	return b.took.quantile(0.99).Seconds() / passing.Seconds()
}

// run drops small files until the large file has arrived, and then waits for the remaining small files.
func (b *smallFileRun) run(w *world, out, in string) {
	const every = 50 * time.Millisecond
	scan := time.NewTicker(time.Millisecond)
	defer scan.Stop()
	var last time.Time
	deadline := time.Now().Add(10 * waitLimit)
	for i, largeArrived := 0, false; !largeArrived || len(b.dropped) > 0; {
		now := <-scan.C
		if now.After(deadline) {
			w.t.Fatalf("%d small files are still in flight; the large file arrived: %v", len(b.dropped), largeArrived)
		}
		if !largeArrived && now.Sub(last) >= every {
			name := fmt.Sprintf("small-%d", i)
			w.writeFile(filepath.Join(w.dir, name), name)
			b.dropped[name], last = time.Now(), now
			if err := os.Rename(filepath.Join(w.dir, name), filepath.Join(out, name)); err != nil {
				w.t.Fatal(err)
			}
			i++
		}
		if b.scan(in, largeArrived); !largeArrived {
			largeArrived = exists(filepath.Join(in, "large"))
		}
	}
}

// scan records the small files that have arrived.
func (b *smallFileRun) scan(in string, largeArrived bool) {
	for name, at := range b.dropped {
		if !exists(filepath.Join(in, name)) {
			continue
		}
		delete(b.dropped, name)
		b.took = append(b.took, time.Since(at))
		if !largeArrived {
			b.overtook++
		}
	}
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// writeLarge creates and syncs a file, so that its write-back does not disturb the measurement.
func writeLarge(t testing.TB, path string, size int64) {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	piece := make([]byte, 1<<20)
	for at := int64(0); at < size; at += int64(len(piece)) {
		for i := 0; i < len(piece); i += 512 {
			piece[i] = byte(at>>20 + int64(i))
		}
		if _, err := f.Write(piece); err != nil {
			t.Fatal(err)
		}
	}
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
}
