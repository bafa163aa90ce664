//go:build unix

package each

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// BenchmarkFile runs a command for each file of 1 KB, and compares that with an equally durable
// shell loop:
//
//	go test -run '^$' -bench . -benchtime 500x ./spool/sidecar/each
func BenchmarkFile(b *testing.B) {
	for _, c := range []struct {
		name, command, loop string
		out                 bool
	}{
		{"alone", "true", `/bin/true < "$f" && rm "$f"`, false},
		{"with an output", "cat", `cat "$f" > work && sync work && mv -n work "out/${f##*/}" && rm "$f"`, true},
	} {
		b.Run(c.name+"/each", func(b *testing.B) {
			dir := benchFiles(b)
			ctx, cancel := context.WithCancel(b.Context())
			left := b.N
			cfg := Config{
				Inbox: filepath.Join(dir, "in"), Command: []string{c.command}, Parallel: 1, Tries: 1, Grace: time.Minute,
				Report: func(Result) {
					if left--; left == 0 {
						cancel()
					}
				},
			}
			if c.out {
				cfg.Out = filepath.Join(dir, "out")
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
