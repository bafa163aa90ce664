//go:build linux

package links

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

const (
	treeFiles         = 100_000
	filesPerDirectory = 1000
	ticksPerSecond    = 100 // USER_HZ
)

// treeWorkloads copy a tree of readings that stays at the site.
func treeWorkloads(files int, window time.Duration) []*workload {
	firstCopy := func(name string, files int) *workload {
		return &workload{
			name:    name,
			title:   "First copy of " + count(files, "file"),
			profile: wan.Broadband(),
			class:   machineBound,
			copies:  true,
			format: func(r result) string {
				return fmt.Sprintf("%.1f s (%.1f MB)%s", r.took.Seconds(), r.bytes/1e6, r.detail)
			},
			measure: func(b *testbed) (result, error) { return b.deliverTree(files) },
		}
	}
	return []*workload{firstCopy("tree", files), firstCopy("tree-large", 10*files), {
		name:    "tree-new",
		title:   "One new file beside " + count(files, "file"),
		profile: wan.LTE(),
		copies:  true,
		format: func(r result) string {
			return fmt.Sprintf("%.1f kB (%.1f s)%s", r.bytes/1e3, r.took.Seconds(), r.detail)
		},
		measure: func(b *testbed) (result, error) { return b.addToTree(files, window) },
	}}
}

// deliverTree moves a tree into the site's directory, and waits until the centre has it.
func (b *testbed) deliverTree(files int) (result, error) {
	var names []string
	for first := 0; first < files; first += filesPerDirectory {
		dir := fmt.Sprint("tree/", first)
		readings := wan.Readings(first+1, min(filesPerDirectory, files-first))
		for i := range readings {
			readings[i].Name = dir + "/" + readings[i].Name
			names = append(names, readings[i].Name)
		}
		if err := errors.Join(os.MkdirAll(b.Path(stageDir, dir), 0o700), b.stage(readings)); err != nil {
			return result{}, err
		}
	}
	b.link.ResetCounts()
	begun := time.Now()
	if _, err := b.deliverStaged([]wan.File{{Name: "tree"}}); err != nil {
		return result{}, err
	}
	err := b.Await("the tree to arrive", func() bool {
		for len(names) > 0 && b.receive(names[0]) {
			names = names[1:]
		}
		return len(names) == 0
	})
	r := result{took: time.Since(begun)}
	b.awaitQuiet()
	r.bytes = float64(b.link.Counts().Bytes())
	if b.siteUsage().peakKiB > 0 {
		r.detail = fmt.Sprintf(", %.0f MiB, %.1f s of CPU", b.siteUsage().peakKiB/1024, b.siteUsage().cpuSeconds)
	}
	return r, err
}

// addToTree delivers a tree and one more file, and then observes the idle site.
func (b *testbed) addToTree(files int, window time.Duration) (result, error) {
	if _, err := b.deliverTree(files); err != nil {
		return result{}, err
	}
	b.link.ResetCounts()
	took, err := b.deliver(wan.Readings(files+1, 1))
	b.awaitQuiet()
	r := result{took: took, bytes: float64(b.link.Counts().Bytes())}
	if err != nil || b.siteUsage().peakKiB == 0 {
		return r, err
	}
	if err := b.Sleep(window / 10); err != nil { // the history and the watermarks follow the last file
		return r, err
	}
	b.link.ResetCounts()
	before := b.siteUsage()
	err = b.Sleep(window)
	after := b.siteUsage()
	r.detail = fmt.Sprintf("; idle for %.0f s: %d bytes sent, %.0f bytes written, %.2f %% of a core", window.Seconds(),
		b.link.Counts().Bytes(), after.written-before.written, 100*(after.cpuSeconds-before.cpuSeconds)/window.Seconds())
	return r, err
}

type usage struct{ cpuSeconds, written, peakKiB float64 }

// siteUsage sums up the site's permanent processes. rsync has none.
func (b *testbed) siteUsage() (u usage) {
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range processes {
		field := func(file, pattern string) string {
			text, _ := os.ReadFile(filepath.Join(dir, file)) // the process may have ended
			return harness.Find(text, pattern)
		}
		number := func(file, pattern string) float64 {
			n, _ := strconv.ParseFloat(field(file, pattern), 64)
			return n
		}
		if cwd, _ := os.Readlink(dir + "/cwd"); cwd == b.Dir && field("cmdline", `(site)(\.yaml)?\x00$`) == "site" {
			u.cpuSeconds += (number("stat", `\)(?: \S+){11} (\d+)`) + number("stat", `\)(?: \S+){12} (\d+)`)) / ticksPerSecond
			u.written += number("io", `\nwrite_bytes: (\d+)`)
			u.peakKiB += number("status", `VmHWM:\s+(\d+)`)
		}
	}
	return u
}
