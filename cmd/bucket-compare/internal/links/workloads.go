//go:build linux

package links

import (
	"fmt"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// class determines which trials run at the same time.
type class int

const (
	linkBound    class = iota // a backlog that mostly waits for the link
	machineBound              // a backlog that needs much CPU or disk time
	steady                    // minutes with little or no traffic
)

// workload is a row of a table.
type workload struct {
	name     string // in --workloads
	title    string
	profile  wan.Profile
	class    class
	bare     time.Duration // the link's bare time, if the payload is incompressible
	replaces bool          // the inbox replaces files
	copies   bool          // the site keeps its files, in a tree
	measure  func(*testbed) (result, error)
	format   func(result) string
}

// backlogSizes keeps every transfer between a few seconds and about half a minute.
var backlogSizes = []struct {
	profile                    wan.Profile
	readings, logs, largeBytes int
}{
	{profile: wan.Broadband(), readings: 5000, logs: 500, largeBytes: 100 << 20},
	{profile: wan.LTE(), readings: 5000, logs: 60, largeBytes: 6 << 20},
	{profile: wan.Satellite(), readings: 2000, logs: 20, largeBytes: 2 << 20},
	{profile: wan.GPRS(), readings: 200, logs: 2, largeBytes: 200 << 10},
}

func selectWorkloads(c *Comparison) []*workload {
	scaled := func(n int) int { return max(1, int(float64(n)*c.Scale)) }
	var all []*workload
	for _, s := range backlogSizes {
		if !slices.Contains(c.profiles, s.profile.Name) {
			continue
		}
		readings := scaled(s.readings)
		logs := scaled(s.logs)
		size := scaled(s.largeBytes)
		large := backlog("large", harness.FormatSize(int64(size)), s.profile, 1, func() []wan.File {
			return []wan.File{wan.Incompressible(1, size)}
		})
		large.bare = s.profile.BareTime(int64(size))
		all = append(all,
			backlog("readings", count(readings, "reading"), s.profile, readings, func() []wan.File { return wan.Readings(1, readings) }),
			backlog("logs", count(logs, "log"), s.profile, logs, func() []wan.File { return wan.Logs(0, logs) }),
			large)
	}
	window := time.Duration(float64(c.window) * c.Scale)
	all = append(all, trickle("second", time.Second, min(window, time.Minute)),
		trickle("minute", time.Minute, window), idle(window), stopped(scaled(1000), window))
	all = append(all,
		newVersion("1 % of a price list's rows have changed", scaled(150_000), priceLists),
		newVersion("50 rows of an SQLite database have changed", scaled(100_000), databases),
		newVersion("A log has grown by 2 %", scaled(100_000), growingLogs))
	all = append(all, treeWorkloads(scaled(treeFiles), window)...)
	return slices.DeleteFunc(all, func(w *workload) bool { return !slices.Contains(c.workloads, w.name) })
}

// backlog drops all files at once. Its result is the time until the last file has arrived, and the
// IP bytes per payload byte.
func backlog(name, title string, p wan.Profile, files int, generate func() []wan.File) *workload {
	w := &workload{name: name, title: title, profile: p}
	if p.BitsPerSecond >= 50e6 || files >= 3000 {
		w.class = machineBound
	}
	w.format = func(r result) string {
		if r.release > 0 {
			return fmt.Sprintf("%.1f s (%.3f), released %.0f s later", r.took.Seconds(), r.bytes, r.release.Seconds())
		}
		return fmt.Sprintf("%.1f s (%.3f)", r.took.Seconds(), r.bytes)
	}
	w.measure = func(b *testbed) (result, error) {
		files := generate()
		if err := b.stage(files); err != nil {
			return result{}, err
		}
		b.link.ResetCounts()
		took, err := b.deliverStaged(files)
		if err != nil {
			return result{}, err
		}
		release, err := b.awaitEnd()
		if err != nil {
			return result{}, err
		}
		return result{took: took, bytes: float64(b.link.Counts().Bytes()) / float64(wan.TotalBytes(files)), release: release}, b.verify(files)
	}
	return w
}

// trickle drops one reading after each interval, whether or not the previous one has arrived. Its
// result is the median latency, and the IP bytes per reading.
func trickle(unit string, interval, window time.Duration) *workload {
	n := max(1, int(window/interval))
	return &workload{
		name:    unit,
		title:   fmt.Sprintf("One reading per %s, %s", unit, count(n, "time")),
		profile: wan.LTE(),
		class:   steady,
		format:  func(r result) string { return fmt.Sprintf("%.0f bytes each (%d ms)", r.bytes, r.took.Milliseconds()) },
		measure: func(b *testbed) (result, error) {
			files := wan.Readings(1, n)
			if err := b.stage(files); err != nil {
				return result{}, err
			}
			b.link.ResetCounts()
			latencies, err := b.deliverEach(files, interval)
			if err != nil {
				return result{}, err
			}
			if _, err := b.awaitEnd(); err != nil {
				return result{}, err
			}
			return result{took: harness.Median(latencies), bytes: float64(b.link.Counts().Bytes()) / float64(n)}, b.verify(files)
		},
	}
}

// idle drops nothing. Its result is the rate of IP bytes, extrapolated to a day.
//
// The rate is the slope of a line fitted to the byte count. Dividing the total by the window would
// underestimate it: the window begins just after a tool's first heartbeat, and ends before one.
func idle(window time.Duration) *workload {
	return &workload{
		name:    "idle",
		title:   fmt.Sprintf("Idle for %.0f s", window.Seconds()),
		profile: wan.LTE(),
		class:   steady,
		format:  func(r result) string { return fmt.Sprintf("%.2f MB per day", r.bytes/1e6) },
		measure: func(b *testbed) (result, error) {
			const samples = 600
			var days, bytes []float64
			b.link.ResetCounts()
			begun := time.Now()
			for i := range samples {
				if err := b.Sleep(time.Until(begun.Add(window * time.Duration(i+1) / samples))); err != nil {
					return result{}, err
				}
				days = append(days, time.Since(begun).Hours()/24)
				bytes = append(bytes, float64(b.link.Counts().Bytes()))
			}
			_, err := b.deliver(wan.Readings(1, 1)) // a tool that has stopped working must not win
			return result{bytes: slope(days, bytes)}, err
		},
	}
}

// stopped is like idle, after a backlog that no consumer takes. It first waits for one more window, in which
// the pauses between the site's queries grow.
func stopped(readings int, window time.Duration) *workload {
	w := idle(window)
	measureIdle := w.measure
	w.name = "stopped"
	w.title = fmt.Sprintf("%s with %s unread", w.title, count(readings, "reading"))
	w.measure = func(b *testbed) (result, error) {
		b.consumerStopped = true
		if _, err := b.deliver(wan.Readings(2, readings)); err != nil { // idle ends with reading 1
			return result{}, err
		}
		if err := b.Sleep(window); err != nil {
			return result{}, err
		}
		return measureIdle(b)
	}
	return w
}

// slope returns the slope of the least-squares line through the points (x[i], y[i]).
func slope(x, y []float64) float64 {
	var meanX, meanY, covariance, variance float64
	for i := range x {
		meanX += x[i]
		meanY += y[i]
	}
	meanX /= float64(len(x))
	meanY /= float64(len(y))
	for i := range x {
		covariance += (x[i] - meanX) * (y[i] - meanY)
		variance += (x[i] - meanX) * (x[i] - meanX)
	}
	return covariance / variance
}

func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
