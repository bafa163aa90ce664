package systemtest

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"
)

// BenchmarkPatchOfOneGiB reports the peak memory of both nodes, and the bytes for a version with 262,144 edits.
func BenchmarkPatchOfOneGiB(b *testing.B) {
	r := newVersionRun(b, asSlowLink)
	r.down.startReady()
	r.up.startReady()
	version := byte(0)
	deliver := func() int {
		before := r.wireBytes()
		f, err := os.Create(filepath.Join(r.out.dir, ".new"))
		for i := 0; i < 256 && err == nil; i++ {
			piece := versionOf(byte(i), 4<<20, strconv.Itoa(100*int(version)))
			for at := 0; at < len(piece)/2; at += 2 << 10 {
				piece[at] += version
			}
			_, err = f.Write(piece)
		}
		if err = errors.Join(err, f.Close(), os.Rename(filepath.Join(r.out.dir, ".new"), filepath.Join(r.out.dir, "image"))); err != nil {
			b.Fatal(err)
		}
		r.out.awaitEmpty(5 * time.Minute)
		version++
		return r.wireBytes() - before
	}
	deliver()
	cost := 0
	for b.Loop() {
		cost = deliver()
	}
	r.wantNoFailure()
	b.ReportMetric(float64(cost), "wire-bytes")
	b.ReportMetric(procValue(b, r.up.cmd.Process.Pid, "status", "VmHWM:")/1024, "peak-MiB-sender")
	b.ReportMetric(procValue(b, r.down.cmd.Process.Pid, "status", "VmHWM:")/1024, "peak-MiB-collector")
}
