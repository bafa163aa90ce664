package inbox

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// BenchmarkPublish measures how many files of 1 KiB become durable per second. It compares an inbox
// with a plain copy that syncs each file and shares the directory syncs, which is the best that a
// program without a ledger can do.
func BenchmarkPublish(b *testing.B) {
	for _, n := range []int{1, 16, 64, 256} {
		b.Run(fmt.Sprintf("inbox/%d", n), func(b *testing.B) {
			dir := b.TempDir()
			in := mustInbox(b, dir)
			text := string(make([]byte, 1024))
			var seq atomic.Uint64
			b.ResetTimer()
			inParallel(b.N, n, func(i int) {
				id := seq.Add(1)
				if _, err := put(in, arrival(testID(id), fmt.Sprint("f", id), text), text); err != nil {
					b.Error(err)
				}
				if id%64 == 0 {
					in.Settle(testSpool, []spool.Watermark{{Epoch: 7, Seq: id - min(id, 8192)}})
				}
			})
			b.StopTimer()
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "files/s")
		})
		b.Run(fmt.Sprintf("copy/%d", n), func(b *testing.B) {
			dir := b.TempDir()
			d, err := disk.Open(dir)
			if err != nil {
				b.Fatal(err)
			}
			g := &groupSync{d: d, wake: make(chan struct{}, 1)}
			var wg sync.WaitGroup
			quit := make(chan struct{})
			wg.Go(func() { g.loop(quit) })
			text := make([]byte, 1024)
			b.ResetTimer()
			inParallel(b.N, n, func(i int) {
				if err := plainCopy(dir, i, text, g); err != nil {
					b.Error(err)
				}
			})
			b.StopTimer()
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "files/s")
			close(quit)
			wg.Wait()
			_ = d.Close()
		})
	}
}

// BenchmarkPublishRuns is BenchmarkPublish for runs with one result.
func BenchmarkPublishRuns(b *testing.B) {
	for _, n := range []int{1, 16, 64, 256} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			in := mustInbox(b, b.TempDir())
			text := string(make([]byte, 1024))
			b.ResetTimer()
			inParallel(b.N, n, func(i int) {
				name := fmt.Sprint("f", i)
				if _, err := newTestRun(name, 1, text, name+".out").send(in, 0); err != nil {
					b.Error(err)
				}
			})
			b.StopTimer()
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "files/s")
		})
	}
}

func inParallel(total, workers int, do func(i int)) {
	var next atomic.Int64
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() {
			for i := int(next.Add(1)); i <= total; i = int(next.Add(1)) {
				do(i)
			}
		})
	}
	wg.Wait()
}

// plainCopy writes tmp, syncs, renames, and waits for a sync of the directory.
func plainCopy(dir string, i int, text []byte, g *groupSync) error {
	tmp := filepath.Join(dir, fmt.Sprint(".", i))
	f, err := os.Create(tmp)
	if err != nil {
		return err
	}
	if _, err := f.Write(text); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}
	if err := os.Rename(tmp, filepath.Join(dir, fmt.Sprint("f", i))); err != nil {
		return err
	}
	return g.wait()
}

// groupSync syncs a directory once for all waiting callers.
type groupSync struct {
	d       disk.Dir
	wake    chan struct{}
	mu      sync.Mutex
	waiting []chan error
}

func (g *groupSync) wait() error {
	done := make(chan error, 1)
	g.mu.Lock()
	g.waiting = append(g.waiting, done)
	g.mu.Unlock()
	select {
	case g.wake <- struct{}{}:
	default:
	}
	return <-done
}

func (g *groupSync) loop(quit chan struct{}) {
	for {
		select {
		case <-g.wake:
		case <-quit:
			return
		}
		g.mu.Lock()
		group := g.waiting
		g.waiting = nil
		g.mu.Unlock()
		err := g.d.Sync()
		for _, done := range group {
			done <- err
		}
	}
}

// BenchmarkTrackedBatch measures what the tracking id costs: batches of 64 files of 1 KiB with the usual
// tag, which has one hop and a sender.
func BenchmarkTrackedBatch(b *testing.B) {
	for _, tracked := range []bool{false, true} {
		b.Run(fmt.Sprint("tracked=", tracked), func(b *testing.B) {
			in := mustInbox(b, b.TempDir(), func(c *Config) { c.AcknowledgeProcessed = tracked })
			text, seq := string(make([]byte, 1024)), uint64(0)
			for b.Loop() {
				batch := make([]spool.Staging, 64)
				for i := range batch {
					seq++
					a := arrival(testID(seq), fmt.Sprint("f", seq), text)
					a.Hops, a.From = testSpool.String(), "shop-3"
					batch[i] = mustBegin(b, in, a)
					mustFill(b, batch[i], text)
				}
				for _, result := range in.PublishAll(batch) {
					wantErr(b, "publish", result.Err, nil)
				}
			}
			b.ReportMetric(float64(seq)/b.Elapsed().Seconds(), "files/s")
			st, err := in.dirs.root.Stat("f1")
			wantErr(b, "stat", err, nil)
			b.ReportMetric(float64(st.Used), "disk-B/file")
		})
	}
}

// BenchmarkUnread measures a complete scan of 200,000 unread files, and the longest step of the
// scan.
func BenchmarkUnread(b *testing.B) {
	dir := b.TempDir()
	for i := range 200_000 {
		f, err := os.Create(filepath.Join(dir, fmt.Sprintf("%x-%d.json", i*7919%200_003, i)))
		if err != nil {
			b.Fatal(err)
		}
		if err := f.Close(); err != nil {
			b.Fatal(err)
		}
	}
	in := mustInbox(b, dir)
	steps, longest := 0, time.Duration(0)
	for b.Loop() {
		in.scanner.scan.quiet = false
		for again := true; again; again = in.scanner.scan.names != nil {
			begun := time.Now()
			in.scanner.step()
			steps, longest = steps+1, max(longest, time.Since(begun))
		}
	}
	b.ReportMetric(float64(steps)/float64(b.N), "steps")
	b.ReportMetric(float64(longest.Microseconds())/1000, "ms/longest")
}
