//go:build root && linux

package systemtest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

const alarmRules = "[ { match: '^alarm', cluster: up, priority: high }, { match: '', cluster: up } ]"

var alarm = wan.File{Name: "alarm.json", Data: []byte(`{"door": "open"}`)}

// narrowLink is slow enough for a backlog to last minutes, but quick to connect over.
func narrowLink() wan.Profile {
	return wan.Profile{Name: "narrow", BitsPerSecond: 256e3, RoundTrip: 100 * time.Millisecond, Buffer: time.Second}
}

// photos returns n incompressible files.
func photos(n, size int) (files []wan.File) {
	for seed := range uint64(n) {
		files = append(files, wan.Incompressible(seed+1, size))
	}
	return files
}

// checkOvertaken checks that at most a tenth of the files are in the inbox.
func checkOvertaken(t *testing.T, in *inbox, files ...wan.File) {
	t.Helper()
	arrived := 0
	for _, f := range files {
		if _, err := os.Stat(filepath.Join(in.dir, f.Name)); err == nil {
			arrived++
		}
	}
	t.Logf("%d of %d other files have arrived", arrived, len(files))
	if arrived > len(files)/10 {
		t.Errorf("want at most %d", len(files)/10)
	}
}

func TestAlarmOvertakesABacklog(t *testing.T) {
	waitingSlots.parallel(t)
	w := newWANWorld(t, narrowLink())
	out, in := w.upstream("window: 256")
	out.nexthop = alarmRules
	backlog := photos(3000, 2000)
	w.drop(out, append(backlog, alarm)...)
	w.start()
	w.await(in, alarm)
	checkOvertaken(t, in, backlog...)

	second := wan.File{Name: "alarm-2.json", Data: alarm.Data}
	w.drop(out, second)
	w.await(in, second)
	checkOvertaken(t, in, backlog...)
	if counts := w.link.Counts(); counts.Up.Connects > 12 {
		t.Errorf("want at most 12 connections: %+v", counts)
	}
	w.site.kill()
}

// Each photo would fit into a batch on a fast link, but takes minutes at this rate.
func TestSmallFileOvertakesAtALowRate(t *testing.T) {
	waitingSlots.parallel(t)
	w := newWANWorld(t, wan.Broadband())
	out, in := w.upstream("rate: 1.5KB/s")
	w.start()
	large := photos(2, 200<<10)
	w.link.ResetCounts()
	w.drop(out, large...)
	w.awaitUpBytes(8 << 10)
	readings := wan.Readings(0, 3)
	w.drop(out, readings...)
	w.await(in, readings...)
	checkOvertaken(t, in, large...)
	w.site.kill()
}

// BenchmarkSmallFileAtALowRate reports the time from dropping a file without priority until it arrives,
// while a large file uses all of a rate of 1 KB/s. Use -benchtime 1x.
func BenchmarkSmallFileAtALowRate(b *testing.B) {
	for _, size := range []int{200, 2000} {
		b.Run(fmt.Sprint(size, "B"), func(b *testing.B) {
			w := newWANWorld(b, wan.LTE())
			out, in := w.upstream("rate: 1KB/s")
			w.start()
			w.drop(out, wan.Incompressible(0, 1<<20))
			var delays []time.Duration
			for _, file := range photos(7, size) {
				<-time.After(3300 * time.Millisecond)
				w.drop(out, file)
				start := time.Now()
				w.await(in, file)
				delays = append(delays, time.Since(start))
			}
			reportDelays(b, delays)
			w.site.kill() // a clean stop would wait for the large file
		})
	}
}

func TestBrokenConnectionRepeatsLittleOfABacklog(t *testing.T) {
	waitingSlots.parallel(t)
	profile := narrowLink()
	profile.NAT = true
	w := newWANWorld(t, profile)
	out, in := w.upstream()
	w.start()
	backlog := photos(100, 3000)
	w.link.ResetCounts()
	w.drop(out, backlog...)
	w.awaitUpBytes(wan.TotalBytes(backlog) * 9 / 10)
	w.link.Rebind()
	w.await(in, backlog...)
	w.checkUpBytes(1.45, backlog...) // two seconds of the link add 0.21; headers, handshakes and retransmissions add the rest
}
