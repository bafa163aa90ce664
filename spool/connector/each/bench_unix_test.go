//go:build unix

package each

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/await"
)

// BenchmarkFile runs a command for each file of 1 KB, and compares that with an equally durable
// shell loop:
//
//	go test -run '^$' -bench 'File$' -benchtime 500x ./spool/connector/each
func BenchmarkFile(b *testing.B) {
	for _, c := range []struct {
		name, command, loop string
		out, hasResults     bool
	}{
		{"alone", "true", `/bin/true < "$f" && rm "$f"`, false, false},
		{"with an output", "cat", `cat "$f" > work && sync work && mv -n work "out/${f##*/}" && rm "$f"`, true, false},
		{"with a result", "tee {result}", `tee work < "$f" >/dev/null && sync work && mv -n work "out/${f##*/}" && rm "$f"`, true, true},
	} {
		b.Run(c.name+"/each", func(b *testing.B) {
			dir := benchFiles(b)
			ctx, cancel := context.WithCancel(b.Context())
			left := b.N
			cfg := Config{
				Inbox: filepath.Join(dir, "in"), Command: strings.Fields(c.command), Parallel: 1, Tries: 1, Grace: time.Minute,
				Report: func(Result) {
					if left--; left == 0 {
						cancel()
					}
				},
			}
			if c.out {
				cfg.Out = filepath.Join(dir, "out")
				cfg.HasResults = c.hasResults
			}
			b.ResetTimer()
			if err := Run(ctx, b.Context(), cfg); err != nil {
				b.Fatal(err)
			}
		})
		b.Run(c.name+"/shell", func(b *testing.B) {
			loop := exec.CommandContext(b.Context(), "sh", "-c", "for f in in/*; do "+c.loop+"; done")
			loop.Dir = benchFiles(b)
			b.ResetTimer()
			if out, err := loop.CombinedOutput(); err != nil {
				b.Fatalf("%v: %s", err, out)
			}
		})
	}
}

// BenchmarkManyResults publishes b.N results of one input, and reports the largest heap that it sees meanwhile:
//
//	go test -run '^$' -bench ManyResults -benchtime 100000x ./spool/connector/each
func BenchmarkManyResults(b *testing.B) {
	in, out := b.TempDir(), b.TempDir()
	if err := os.WriteFile(filepath.Join(in, "a"), make([]byte, b.N), 0o644); err != nil {
		b.Fatal(err)
	}
	ctx, cancel := context.WithCancel(b.Context())
	var peak uint64
	var sampling sync.WaitGroup
	sampling.Go(func() {
		for ; ctx.Err() == nil; await.Sleep(ctx, 20*time.Millisecond) {
			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			peak = max(peak, m.HeapAlloc)
		}
	})
	var got Result
	err := Run(ctx, b.Context(), Config{
		Inbox:      in,
		Out:        out,
		HasResults: true,
		Command:    []string{"split", "-b", "1", "-d", "-a", "7", "{}", "{result}-"},
		Parallel:   1,
		Tries:      1,
		Report: func(res Result) {
			got = res
			cancel()
		},
	})
	cancel()
	sampling.Wait()
	if err != nil || got.Results != b.N {
		b.Fatalf("%+v, %v", got, err)
	}
	b.ReportMetric(float64(peak)/(1<<20), "heap-MiB")
}

// benchFiles creates an inbox with b.N files, and an outbox.
func benchFiles(b *testing.B) (dir string) {
	b.Helper()
	dir = b.TempDir()
	for _, d := range []string{"in", "out"} {
		if err := os.Mkdir(filepath.Join(dir, d), 0o755); err != nil {
			b.Fatal(err)
		}
	}
	for i := range b.N {
		if err := os.WriteFile(filepath.Join(dir, "in", fmt.Sprint(i)), make([]byte, 1000), 0o644); err != nil {
			b.Fatal(err)
		}
	}
	return dir
}
